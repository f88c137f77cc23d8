package pbftclient

import (
	"context"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/request"
)

// Call is one operation. The caller sets the first fields, and may reuse the Call after
// Done was called.
type Call struct {
	Op   []byte      // must not change until Done is called
	Done func(*Call) // called once, when the call ends; must not block
	Tag  any         // for the caller's own use
	Read bool        // the operation changes nothing, as for Session.Read

	Number uint64 // of the request, set by Start
	Result Result // set if Err is nil
	Err    error  // as returned by Session.Submit
}

// Result is the outcome of an operation that was executed.
type Result struct {
	Number uint64 // of the request
	N      uint64 // sequence number of the batch that executed it
	View   uint64 // current view, as far as the client knows
	// Value is the application's result. It shares memory with other results: clone it
	// to keep it for long.
	Value []byte
	// Gone means that only the result's digest is left, which f+1 replicas confirmed:
	// it was too large or too old. Value is empty then.
	Gone   bool
	Digest crypto.Digest // of the result; set if Gone
	Size   uint64        // of the result in bytes; set if Gone
}

// resultOf converts r for callers. The client's mutex must be held.
func (c *Client) resultOf(r *request.Result) Result {
	return Result{Number: r.Number, N: r.N, View: c.view, Value: r.Value, Gone: r.Tombstone, Digest: r.Digest, Size: r.Size}
}

// Submit orders an operation and waits for its result. It is idempotent per request:
// the client retries, and the operation is executed at most once. Errors are ErrNotSent,
// *UnknownError, ErrExpired, ErrNumberReused and *RefusedError. After Close, the first two
// also match ErrClosed.
func (s *Session) Submit(ctx context.Context, op []byte) (Result, error) {
	return s.wait(ctx, op, nil)
}

// Go orders an operation without waiting for its result. done is called once and must
// not block. Go itself blocks as Start does.
func (s *Session) Go(ctx context.Context, op []byte, done func(Result, error)) {
	s.Start(ctx, &Call{Op: op, Done: func(call *Call) { done(call.Result, call.Err) }})
}

// Start orders operations without waiting for their results, in order and with
// consecutive numbers. Each call ends with its Done, on a goroutine of the client or on
// this one. Start blocks while the client's window is full, until f+1 replicas are
// connected, and before a session's first request until they report the free numbers.
// So Done must not call Start. The end of ctx is noticed within 25 ms.
func (s *Session) Start(ctx context.Context, calls ...*Call) {
	if ctx.Done() != nil {
		s.c.watchContexts()
	}
	finished(s.start(ctx, nil, calls))
}

// waiter waits for a call.
type waiter struct {
	Call
	done chan struct{}
}

// newWaiter returns a waiter from the client's pool. The pool is not shared between clients,
// because a channel that was made in a bubble of testing/synctest must stay in it.
func (c *Client) newWaiter() *waiter {
	if w, ok := c.waiters.Get().(*waiter); ok {
		return w
	}
	w := &waiter{done: make(chan struct{}, 1)}
	w.Done = func(*Call) { w.done <- struct{}{} }
	return w
}

func (s *Session) wait(ctx context.Context, op []byte, number *uint64) (Result, error) {
	w := s.c.newWaiter()
	w.Op, w.Read, w.Result, w.Err = op, false, Result{}, nil
	finished(s.start(ctx, number, []*Call{&w.Call}))
	return s.await(ctx, w)
}

func (s *Session) await(ctx context.Context, w *waiter) (Result, error) {
	select {
	case <-w.done:
	case <-ctx.Done():
		finished(s.abandon(&w.Call, ctx.Err()))
		<-w.done // called by abandon, or by a reply that was faster
	}
	r, err := w.Result, w.Err
	w.Op, w.Result, w.Err = nil, Result{}, nil
	s.c.waiters.Put(w)
	return r, err
}

// finished calls Done for each call, without the client's mutex.
func finished(calls []*Call) {
	for _, call := range calls {
		call.Done(call)
	}
}
