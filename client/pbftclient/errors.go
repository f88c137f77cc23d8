package pbftclient

import (
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/internal/protocol/idempotency"
)

var (
	// ErrClosed means that the client was closed before the outcome was known. When a request fails for this
	// reason, its error either also matches ErrNotSent or is an *UnknownError.
	ErrClosed = errors.New("pbftclient: the client is closed")

	// ErrNotSent means that the call ended before the operation was sent, usually because the context ended or the
	// client was closed. The operation was not executed and never will be.
	ErrNotSent = errors.New("pbftclient: nothing was sent")

	// ErrOutcomeUnknown matches every *UnknownError.
	ErrOutcomeUnknown = errors.New("pbftclient: outcome unknown")

	// ErrExpired means that the replicas no longer know the outcome of a request, so the operation may have been
	// executed. If the request's number is below the client's window, it cannot be executed in future.
	// Session.Outcome also returns ErrExpired if the cluster may have forgotten the client (see max_clients in the
	// configuration). In that case, sending the request again can execute it twice.
	ErrExpired = errors.New("pbftclient: number expired, so the operation may have been executed: " +
		"the number is below the client's window, or the cluster has forgotten the client")

	// ErrNotExecuted means that there is no receipt because the request has not been executed so far.
	ErrNotExecuted = errors.New("has not been executed yet")

	// ErrNumberReused means that another request has used the request's number, or has closed it by moving the client's
	// window past it. The request was not executed, and never will be.
	ErrNumberReused = errors.New("pbftclient: number was closed or used by another request")

	// ErrNotARead means that an operation was sent as a read, but would change the state. It was not executed. The error
	// is a *RefusedError.
	ErrNotARead error = invalid("the operation is not a read, so it was not executed: send a write with Submit; " +
		`the application "log" has no reads`)

	// ErrKeyReused means that an earlier write with this idempotency key was executed, and that this call has another
	// operation. Only a different write needs a new key: a repeat that is merely spelt differently would be executed
	// twice. The error comes with a *RefusedError.
	ErrKeyReused = errors.New("pbftclient: the idempotency key belongs to another operation")

	// ErrKeysFull means that the cluster has no room for another idempotency key until older ones have expired. It comes
	// with a *RefusedError.
	ErrKeysFull = errors.New("pbftclient: there is no room for another idempotency key")

	// ErrResultGone means that an operation was executed, but that nothing is left of its result, so the application may
	// have accepted or refused it. It comes with the Result. Calling again does not help.
	ErrResultGone = errors.New("pbftclient: " + idempotency.ExplainGone)

	// errUnsent is the error for a request that had not been sent when the client was closed.
	errUnsent = fmt.Errorf("%w: %w", ErrClosed, ErrNotSent)
)

// An UnknownError means that a call ended before f+1 replicas agreed on its outcome, because the context ended,
// the client was closed or its key lost its rights. The operation may have been executed, or may still be, and
// its number remains in use. Pass its ID to [Session.Send] to retry the request, or to [Session.OutcomeOf] to ask
// about it.
type UnknownError struct {
	Client string // Client is the request's client id.
	Number uint64 // Number is the request's number.
	Cause  error  // Cause is the context's error, ErrClosed, or another reason, such as a loss of rights.

	Session uint64 // Session is the request's session; see RequestID.
	Since   uint64 // Since is a batch that precedes the request; see RequestID.

	state   string
	refusal *RefusedError // refusal is set if the replicas refuse the request now, but may have executed it before.
}

// ID returns the id of the request.
func (e *UnknownError) ID() RequestID {
	return RequestID{Client: e.Client, Number: e.Number, Session: e.Session, Since: e.Since}
}

// Error implements error.
func (e *UnknownError) Error() string {
	return fmt.Sprintf("%v: %v before enough replicas agreed on number %d of client %q (%s)",
		ErrOutcomeUnknown, e.Cause, e.Number, e.Client, e.state)
}

// Is reports whether target is [ErrOutcomeUnknown].
func (e *UnknownError) Is(target error) bool { return target == ErrOutcomeUnknown }

// Unwrap returns the cause.
func (e *UnknownError) Unwrap() error { return e.Cause }

// A RefusedError means that the request breaks a rule, and was refused by a quorum of the replicas or by this
// package. This call did not execute the operation, and retrying will not help. However, if the key is later
// granted a right that it lacked, a faulty replica that kept the request can still have it executed.
type RefusedError struct {
	// Reason is "INVALID" or "UNAUTHENTICATED", after the values of the protocol's RefusalReason.
	Reason string

	// Message explains what was wrong with the request.
	Message string
}

// Error implements error.
func (e *RefusedError) Error() string {
	return fmt.Sprintf("pbftclient: refused (%s): %s", e.Reason, e.Message)
}

// invalid returns the error for a request that every replica would refuse.
func invalid(format string, args ...any) *RefusedError {
	return &RefusedError{Reason: "INVALID", Message: fmt.Sprintf(format, args...)}
}
