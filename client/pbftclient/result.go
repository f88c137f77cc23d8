package pbftclient

import (
	"cmp"
	"context"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/internal/privateapi"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file decides which results are errors. Each exported call passes its result through it once, as its last step,
// so inside the package a nil error still means no more than that the operation was executed.

// An ApplicationError means that an operation was executed, and that the application has refused it. Either its result
// begins with ERROR, or a condition, a minimum or a cas of the key-value store does not hold. A key that is missing in
// a get or a delete is no refusal, and nor is a stored value that begins with ERROR.
//
// The call returns its [Result] together with this error, and any proof too. [Options.Unchecked] switches it off.
type ApplicationError struct {
	// Result is the application's result, or what is left of it.
	Result string
	// Repeated is set if the result is that of an earlier call with the same idempotency key. Trying again takes a new
	// key.
	Repeated bool

	wordingPart //nolint:unused // private.Of and private.Set reach it.
}

// Error implements error.
func (e *ApplicationError) Error() string {
	const mostShown = 400

	wording := private.Of(e)
	text := escape.Printable(escape.Clip(cmp.Or(wording.Shown, e.Result), mostShown))
	if wording.Advice != "" {
		text += "; " + wording.Advice
	}
	if e.Repeated {
		text += "; " + idempotency.ExplainReplayed
	}
	return text
}

// checked returns the outcome of an operation as an exported call reports it.
func (c *Client) checked(ctx context.Context, op []byte, r Result, err error) (Result, error) {
	if err != nil || c.o.Unchecked {
		return r, err
	}

	// If the replicas do not say, the application counts as a custom one, which may embed the store.
	app, known := c.knownApplication()
	if !known && dependsOnApplication(op, &r) {
		ctx, cancel := context.WithTimeout(ctx, clusterview.AskTimeout)
		defer cancel()
		app, _ = c.application(ctx)
	}
	return r, failureOf(app, op, &r)
}

// checkedSnapshot is like checked, for a read as of one batch.
func (c *Client) checkedSnapshot(ctx context.Context, op []byte, got Snapshot, err error) (Snapshot, error) {
	_, err = c.checked(ctx, op, Result{Value: got.Value}, err)
	return got, err
}

// checkedChange is like checked, for an administrative request. The rules answer those, and refuse only with ERROR.
func (c *Client) checkedChange(r Result, err error) (Result, error) {
	if err != nil || c.o.Unchecked {
		return r, err
	}
	return r, failureOf(rules.ProgramApp, nil, &r)
}

// failureOf returns the error that a result amounts to, or nil if it shows a success.
func failureOf(app string, op []byte, r *Result) error {
	left := r.left()
	switch {
	case r.Gone && len(left) == 0:
		return ErrResultGone
	case !kvop.IsRefusal(app, op, left):
		return nil
	}

	e := &ApplicationError{Result: string(left), Repeated: r.Repeated}
	if len(r.Value) > 0 { // Unlike the beginning of an error, this says that the rest is gone.
		e.Result = string(r.Value)
	}

	wording := privateapi.Wording{Advice: kvop.Remedy(op, left)}
	if unmet := kvop.Unmet(app, op, left); unmet != "" {
		wording.Shown = "nothing has changed, because " + unmet
	}
	private.Set(e, wording)
	return e
}

// left returns the result, or what is left of it.
func (r *Result) left() []byte {
	if r.Gone {
		return r.Beginning
	}
	return r.Value
}

// dependsOnApplication reports whether a result is a refusal in the store but not elsewhere, or the other way round.
func dependsOnApplication(op []byte, r *Result) bool {
	return kvop.IsRefusal("kv", op, r.left()) != kvop.IsRefusal(rules.ProgramApp, op, r.left())
}

// finishChecked checks the result of a call that the caller has started, and calls Done.
func (c *Client) finishChecked(ctx context.Context, call *Call) {
	finish := func() {
		call.Result, call.Err = c.checked(ctx, call.Op, call.Result, call.Err)
		call.Done(call)
	}

	// Asking for the application must not block the goroutine that reads the replicas' replies.
	_, known := c.knownApplication()
	mustAsk := !known && dependsOnApplication(call.Op, &call.Result)
	if !mustAsk || !c.spawn(finish) {
		finish()
	}
}
