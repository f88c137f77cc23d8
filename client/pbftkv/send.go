package pbftkv

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// An ApplicationError means that the store has refused an operation, for example because a space forbids it, and that
// nothing has changed. It is also returned for a result which shows that the cluster's application is not kv.
type ApplicationError struct {
	// Result is the application's result, which begins with ERROR if it is a refusal.
	Result string
	// Repeated is set if the result is that of an earlier call with the same idempotency key. Trying again takes a new
	// key.
	Repeated bool

	rulesTooOld bool // rulesTooOld is set if a later version of the rules would accept the operation.

	advice string
	shown  string // shown, unless it is empty, replaces Result in the error's text.
}

func (e *ApplicationError) Error() string {
	const mostShown = 400

	text := escape.Printable(escape.Clip(cmp.Or(e.shown, e.Result), mostShown))
	if e.advice != "" {
		text += "; " + e.advice
	}
	return explainRepeat(text, e.Repeated)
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
	e := &ApplicationError{Result: string(r.Value), Repeated: r.Repeated}
	if !idempotency.IsError(r.Value) {
		e.advice = needsKV
	}
	return e
}

// listFailure is like failure, for a list in the text form.
func listFailure(r pbftclient.Result) error {
	e := failure(r)
	if strings.Contains(e.Result, phrase.TextCommands) {
		e.advice = fmt.Sprintf("list needs rules_version %d or later: see docs/upgrade.md", rules.RightsSince)
	}
	return e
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

func (s *Store) read(ctx context.Context, op []byte) (pbftclient.Result, error) {
	r, err := s.client.Read(ctx, op)
	if errors.Is(err, pbftclient.ErrNotARead) {
		return r, fmt.Errorf("%s: %w", needsKV, err)
	}
	return r, err
}

// write returns an error unless enough of the result is left to tell a success from a refusal.
func (s *Store) write(ctx context.Context, op []byte) (r pbftclient.Result, err error) {
	if s.idempotencyKey != nil {
		r, err = s.client.SubmitOnce(ctx, *s.idempotencyKey, op)
	} else {
		r, err = s.client.Submit(ctx, op)
	}

	if err == nil && r.Gone && len(r.Beginning) == 0 {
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
		return jsonResult{}, &ApplicationError{Result: "ERROR " + err.Error(), advice: "the operation was not sent"}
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

	e := failure(r)
	e.rulesTooOld = kvop.NeedsLaterRules(encoded, r.Value)
	e.advice = cmp.Or(kvop.Remedy(encoded, r.Value), e.advice)
	return jsonResult{}, e
}
