package pbftclient

import (
	"context"
	"errors"
	"math"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A RequestID tells one request from all others, even from an equal operation that another program has sent under the
// same client id and number. It stays valid across restarts and changes of key, and may be stored as JSON.
type RequestID struct {
	Client string `json:"client"` // Client is the request's client id.
	Number uint64 `json:"number"` // Number is the request's number.

	// Session is a random number that accompanies an automatic request number. If it is 0, the request is recognised by
	// its operation, as in [Session.SubmitNumber].
	Session uint64 `json:"session,omitempty"`

	// Since is a batch that was executed before the request was first sent, or 0. The replicas need only the history
	// after that batch to prove that the request was never executed.
	Since uint64 `json:"since,omitempty"`
}

// Prepare returns the id for a new request, and orders nothing. A program that must survive a crash stores the id
// together with the operation, and then calls [Session.Send]. Other programs may be using the same client id.
func (s *Session) Prepare(ctx context.Context) (RequestID, error) {
	number, err := s.c.reserveNumber(ctx, s.id, request.ToStore, math.MaxUint32)
	if err != nil {
		return RequestID{}, err
	}

	s.skipNumber(number)
	return s.newID(number), nil
}

// newID returns the id of a new request with the given number.
func (s *Session) newID(number uint64) RequestID {
	return RequestID{Client: s.id, Number: number, Session: request.NewSession(), Since: s.c.executed.Load()}
}

// Send orders op under an id from [Session.Prepare] or [UnknownError.ID], and waits for its result. Any program may
// repeat the call with the same id and operation, and the operation is executed at most once.
//
// After an [*UnknownError], call Send again. [ErrNumberReused] means that the request was never executed and never will
// be, so the operation needs a new id. Send can also return [ErrExpired] or a [*RefusedError], and checks the result as
// [Session.Submit] does.
func (s *Session) Send(ctx context.Context, id RequestID, op []byte) (Result, error) {
	r, err := s.submitAs(ctx, id, op)

	// ErrNotSent would promise that the operation is never executed, but an earlier call may have sent it.
	if errors.Is(err, ErrNotSent) {
		cause := ctx.Err()
		if errors.Is(err, ErrClosed) {
			cause = ErrClosed
		} else if cause == nil {
			// Only the text is kept, so that the new error does not match ErrNotSent.
			cause = errors.New(err.Error())
		}
		err = withID(s.unknown(id.Number, cause), id)
	}
	return s.c.checked(ctx, op, r, err)
}

// checkID returns an error unless id can be that of a request under the session's client id.
func (s *Session) checkID(id RequestID) error {
	if id.Client != s.id {
		return invalid("the request belongs to client %q, but this session to %q: see Client.Session", id.Client, s.id)
	}
	if id.Number > request.MaxNumber {
		return invalid("request number %d exceeds the maximum of %d", id.Number, uint64(request.MaxNumber))
	}
	return nil
}

// withID records id in err if that is an *UnknownError, and returns err.
func withID(err error, id RequestID) error {
	if unknown, ok := errors.AsType[*UnknownError](err); ok {
		unknown.Session = id.Session
		unknown.Since = id.Since
	}
	return err
}
