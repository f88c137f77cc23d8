package pbftclient

import (
	"errors"
	"fmt"
	"time"
)

var (
	// ErrClosed means that the client was closed before the outcome was known. The error of a
	// request also matches ErrNotSent, or is an *UnknownError.
	ErrClosed = errors.New("pbftclient: the client is closed")
	// ErrNotSent means that the context ended, or the client was closed, before the operation was
	// sent: it was not executed and never will be.
	ErrNotSent = errors.New("pbftclient: nothing was sent")
	// ErrOutcomeUnknown matches every *UnknownError.
	ErrOutcomeUnknown = errors.New("pbftclient: outcome unknown")
	// ErrExpired means that the replicas no longer know the outcome of a number, so the operation
	// may have been executed. If the number is below the client's window, it will not be from now
	// on. Session.Outcome also returns ErrExpired for a client that the cluster may have forgotten
	// (max_clients). Sending such a request again can execute it twice.
	ErrExpired = errors.New("pbftclient: number expired, the operation may have been executed: the number lies below the client's window, or the cluster has forgotten the client")
	// ErrNotExecuted means that there is no receipt, because the request was not executed so far.
	ErrNotExecuted = errors.New("was not executed so far")
	// ErrNumberReused means that the number was used before for another operation. This
	// request was not executed.
	ErrNumberReused = errors.New("pbftclient: number was used by another request")

	// errUnsent is the error of a request that a closed client has not sent.
	errUnsent = fmt.Errorf("%w: %w", ErrClosed, ErrNotSent)
)

// UnknownError means that the context ended, the client was closed or its key lost its rights
// before f+1 replicas agreed. The operation may have been executed, or may be later. Its number stays used.
type UnknownError struct {
	Client string
	Number uint64
	Cause  error // the context's error, ErrClosed, or the loss of rights
	state  string
}

// Error implements error.
func (e *UnknownError) Error() string {
	return fmt.Sprintf("%v: %v before enough replicas agreed on number %d of client %q (%s): ask for its outcome later",
		ErrOutcomeUnknown, e.Cause, e.Number, e.Client, e.state)
}

// Is implements the interface of errors.Is, for ErrOutcomeUnknown.
func (e *UnknownError) Is(target error) bool { return target == ErrOutcomeUnknown }

// Unwrap returns the cause.
func (e *UnknownError) Unwrap() error { return e.Cause }

// RefusedError means that a quorum of the replicas, or this package, refused the request because
// it breaks a rule. This call has not executed it, and a retry does not help. If the key gets the
// missing right later, a faulty replica that has kept the request can still have it executed.
type RefusedError struct {
	Reason     string // such as INVALID, see the protocol's RefusalReason
	Message    string // what was wrong, with the value and what is allowed
	RetryAfter time.Duration
}

// Error implements error.
func (e *RefusedError) Error() string {
	return fmt.Sprintf("pbftclient: refused (%s): %s", e.Reason, e.Message)
}

// invalid returns the error for a request that every replica would refuse.
func invalid(format string, args ...any) *RefusedError {
	return &RefusedError{Reason: "INVALID", Message: fmt.Sprintf(format, args...)}
}
