package gateway

import "context"

// A Counter is a client id under which a server numbers the requests of callers that bring no identity.
type Counter struct {
	Client string // Client is the id as the server's callers know it.
	Next   uint64 // Next is one more than the highest number that has been executed, or 0 for a new id.
	Since  uint64 // Since is a batch that has been executed, or 0.
	Span   uint64 // Span is how many requests may be begun while the oldest is unfinished, including that one.

	// Session, if it is not 0, is the signed session of all requests that have an idempotency key. Only the requests of
	// one session can travel in one group, and share a signature. The replicas take a second request with the same number
	// and session for a retry, so it must be drawn at random for this counter, and Reserve must be nil.
	Session uint64

	// Reserve is set if others use the id too. The server then cannot count by itself, and calls Reserve for each number.
	Reserve func(context.Context) (uint64, error)

	// Release, if it is set, gives the id up. Requests that are in progress may still finish.
	Release func()
}
