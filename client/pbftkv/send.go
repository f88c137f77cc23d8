package pbftkv

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/client/internal/privateapi"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// An ApplicationError means that the store has refused an operation, for example because a space forbids it, and that
// nothing has changed. It is also returned for a result which shows that a custom application does not embed the store.
type ApplicationError = pbftclient.ApplicationError

// applicationError returns the error for a result, with advice unless that is empty.
func applicationError(r pbftclient.Result, advice string) *ApplicationError {
	e := &ApplicationError{Result: string(r.Value), Repeated: r.Repeated}
	private.Set(e, privateapi.Wording{Advice: advice})
	return e
}

// An invalidError describes a mistake in a call's arguments. It matches pbftclient.ErrInvalid.
type invalidError string

func (e invalidError) Error() string { return "pbftkv: " + string(e) }

func (invalidError) Is(target error) bool { return target == pbftclient.ErrInvalid }

func invalid(format string, args ...any) error { return invalidError(fmt.Sprintf(format, args...)) }

// explainRepeat extends the text of an error that an earlier call has caused, since the cause may be gone by now.
func explainRepeat(text string, repeated bool) string {
	if !repeated {
		return text
	}
	return text + "; " + idempotency.ExplainReplayed
}

const needsKV = `this call needs the application kv, which "pbftd init DIR --app kv" gives a new cluster`

// failure returns the error for a result that is none of the usual ones.
func failure(r pbftclient.Result) *ApplicationError {
	if idempotency.IsError(r.Value) {
		return applicationError(r, kvop.SpaceRemedy(r.Value))
	}
	return applicationError(r, needsKV)
}

// listFailure is like failure, for a list in the text form.
func listFailure(r pbftclient.Result) error {
	if bytes.Contains(r.Value, []byte(phrase.TextCommands)) {
		advice := fmt.Sprintf("list needs rules_version %d or later: see docs/upgrade.md", rules.RightsSince)
		return applicationError(r, advice)
	}
	return failure(r)
}

// text returns an operation in the text form.
func text(verb kvop.Verb, words ...string) []byte {
	return []byte(string(verb) + " " + strings.Join(words, " "))
}

// succeeded reports whether a result in the text form is OK rather than NOT_FOUND. Any other result is an error.
func succeeded(r pbftclient.Result) (bool, error) {
	switch kvop.Status(r.Value) {
	case kvop.OK:
		return true, nil
	case kvop.NotFound:
		return false, nil
	default:
		return false, failure(r)
	}
}

// ownClient returns the private part of the client behind c. It is nil if c is not ours, and embeds none of ours.
func ownClient(c Client) privateapi.Client {
	switch c := c.(type) {
	case private.Embedder[privateapi.Client]:
		return private.Of(c)
	case private.Embedder[privateapi.Session]:
		return private.Of(c).Client()
	}
	return nil
}

// application returns the name of the cluster's application, or "" if the client cannot tell.
func (s *Store) application(ctx context.Context) (string, error) {
	client := ownClient(s.client)
	if client == nil {
		return "", nil
	}
	return client.Application(ctx)
}

// checkStore fails for an application that is no store, which could take an operation for one of its own, and even
// answer OK.
func (s *Store) checkStore(ctx context.Context) error {
	app, err := s.application(ctx)
	if err == nil && !kvop.MayBeStore(app) {
		return invalid("%s; this cluster runs %q, so nothing was sent", needsKV, app)
	}
	return err
}

// unchecked undoes the client's check of a result, because the store's calls report a refusal in their own ways.
func unchecked(r pbftclient.Result, err error) (pbftclient.Result, error) {
	refused, ok := errors.AsType[*ApplicationError](err)
	switch {
	case !ok:
		return r, err
	case r.Value == nil && !r.Gone: // Whatever wraps the client may drop the result that comes with an error.
		return pbftclient.Result{Value: []byte(refused.Result), Repeated: refused.Repeated}, nil
	}
	return r, nil
}

func (s *Store) read(ctx context.Context, op []byte) (pbftclient.Result, error) {
	if err := s.checkStore(ctx); err != nil {
		return pbftclient.Result{}, err
	}

	r, err := unchecked(s.client.Read(ctx, op))
	if errors.Is(err, pbftclient.ErrNotARead) {
		return r, fmt.Errorf("%s: %w", needsKV, err)
	}
	return r, err
}

// prepareToWrite lets a new client find its first number while checkStore waits, which saves a round trip.
func (s *Store) prepareToWrite() {
	if client := ownClient(s.client); client == nil || client.KnownApplication() != "" {
		return
	}

	switch c := s.client.(type) {
	case private.Embedder[privateapi.Client]:
		private.Of(c).PrepareToWrite()
	case private.Embedder[privateapi.Session]:
		private.Of(c).PrepareToWrite()
	}
}

// write returns an error unless enough of the result is left to tell a success from a refusal.
func (s *Store) write(ctx context.Context, op []byte) (r pbftclient.Result, err error) {
	s.prepareToWrite()
	if err := s.checkStore(ctx); err != nil {
		return r, err
	}

	if s.idempotencyKey != nil {
		r, err = unchecked(s.client.SubmitOnce(ctx, *s.idempotencyKey, op))
	} else {
		r, err = unchecked(s.client.Submit(ctx, op))
	}

	if err == nil && r.Gone && len(r.Beginning) == 0 { // The client may have Options.Unchecked.
		err = pbftclient.ErrResultGone
	}
	return r, err
}

// A jsonResult is the result of an operation in the JSON form.
type jsonResult struct {
	kvop.Result
	sent pbftclient.Result
}

// sendJSON executes an operation in the JSON form. If only the beginning of the result is left, so is only its status.
func (s *Store) sendJSON(ctx context.Context, op kvop.Op) (jsonResult, error) {
	// A mistake that is found here does not use up an idempotency key.
	encoded := op.Encode()
	if _, err := kvop.Parse(encoded); err != nil {
		refusal := pbftclient.Result{Value: []byte("ERROR " + err.Error())}
		return jsonResult{}, applicationError(refusal, "the operation was not sent")
	}

	send := s.read
	if op.Writes() {
		send = s.write
	}
	r, err := send(ctx, encoded)
	if err != nil {
		return jsonResult{}, err
	}

	out := jsonResult{sent: r}
	if r.Gone && bytes.HasPrefix(r.Beginning, []byte(`{"status":"OK",`)) {
		out.Status = kvop.OK
		return out, nil
	}
	if json.Unmarshal(r.Value, &out.Result) == nil && out.Status != "" {
		return out, nil
	}

	if remedy := kvop.Remedy(encoded, r.Value); remedy != "" {
		return jsonResult{}, applicationError(r, remedy)
	}
	return jsonResult{}, failure(r)
}
