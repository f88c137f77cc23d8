package pbftclient

import (
	"context"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A Call is an operation that is passed to [Session.Start]. The caller sets Op and Done, and optionally Tag and
// Read; the client sets the other fields. A Call may be reused once Done has been called.
type Call struct {
	Op   []byte      // Op is the operation. It must not be modified until Done is called.
	Done func(*Call) // Done is called exactly once, when the call ends. It must not block.
	Tag  any         // Tag is for the caller's own use.
	Read bool        // Read marks an operation that does not change the state; see Session.Read.

	Number uint64 // Number is the number that Start assigned to the request.
	Result Result // Result is valid if Err is nil, an *ApplicationError or ErrResultGone.
	Err    error  // Err is nil or one of the errors that Session.Submit returns.

	key []byte // key is set in an attempt of Session.SubmitOnce.

	// These are set while the call's result has yet to be checked.
	checker *Client
	ctx     context.Context
}

// finish calls Done. The client's mutex must not be held.
func (call *Call) finish() {
	checker, ctx := call.checker, call.ctx
	if checker == nil {
		call.Done(call)
		return
	}

	call.checker = nil
	call.ctx = nil
	checker.finishChecked(ctx, call)
}

// A Result is the outcome of an operation that was executed.
type Result struct {
	// Client and Number name the request, as [Session.Receipt] needs them. They are empty for a read that did not use one
	// of the session's numbers.
	Client string
	Number uint64
	// Session is the request's session, if that is known; see [RequestID].
	Session uint64

	// N is the sequence number of the batch that executed the request. It is 0 for a read that was not ordered.
	N uint64

	// View is the cluster's current view, as far as the client knows.
	View uint64

	// Value is the application's result. It shares its memory with other results, so clone it if you keep it for a
	// long time.
	Value []byte

	// Gone is set if the operation was executed, but the replicas no longer store its result, because it was too large or
	// too old. The call then returns an error too, unless Beginning shows a success. f+1 replicas have confirmed Digest,
	// and Value is empty, unless Beginning shows an error.
	Gone bool

	// Beginning holds the first 40 bytes of a result that is gone, if [Session.SubmitOnce] has kept them. If they begin
	// with ERROR, so does Value, which then ends with a remark that the rest is gone.
	Beginning []byte

	Digest crypto.Digest // Digest is the digest of the result. It is set only if Gone is true.
	Size   uint64        // Size is the size of the result in bytes. It is set only if Gone is true.

	// Repeated is set if an earlier call of [Session.SubmitOnce] with the same key has executed the operation. The result
	// then describes that execution. A refusal is that call's too, so trying the operation again takes a new key.
	Repeated bool
}

// resultOf converts a replica's result to the exported type. The client's mutex must be held.
func (c *Client) resultOf(client string, session uint64, r *request.Result) Result {
	return Result{
		Client: client, Number: r.Number, Session: request.ShortSession(session),
		N: r.N, View: c.view, Value: r.Value, Gone: r.Tombstone, Digest: r.Digest, Size: r.Size,
	}
}

// Submit orders an operation and waits for its result. The client retries the request as often as necessary,
// and the operation is executed at most once. Each call of Submit is a new request; use [Session.SubmitOnce]
// for a write that the caller may have to repeat.
//
// If clients have keys, other programs may use the same client id. If one of them takes or closes the request's number,
// Submit sends the operation again under a free one. Busy programs delay each other in this way, so they use [Open].
//
// If the application has refused the operation, Submit returns the result together with an [*ApplicationError]. If the
// operation was executed but its result is gone, it returns [ErrResultGone] in the same way.
//
// Any other error matches [ErrNotSent], [ErrExpired] or [ErrNumberReused], or is an [*UnknownError] or a
// [*RefusedError]. If the call ends because the client is closed, the error also matches [ErrClosed].
func (s *Session) Submit(ctx context.Context, op []byte) (Result, error) {
	r, err := s.submit(ctx, op)
	return s.c.checked(ctx, op, r, err)
}

// submit is like Submit, but does not check the result.
func (s *Session) submit(ctx context.Context, op []byte) (Result, error) {
	a := s.attemptNext(ctx, draft{op: op})
	if s.mustRenumber(a.err) {
		return s.rejoin(ctx, op, a)
	}
	return a.result, a.err
}

// spawn runs f on a goroutine for which Close waits. It reports false if the client is closed already.
func (c *Client) spawn(f func()) bool {
	// The mutex ensures that no goroutine is added once Close has begun to wait.
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.wg.Go(f)
	}
	return !c.closed
}

// Start orders operations without waiting for their results. It numbers the calls consecutively, in the order
// given. When a call ends, its Done function runs either on one of the client's goroutines or on the goroutine
// that called Start. A call never gets another number, so Start needs a client id that no other program uses.
//
// Start blocks until f+1 replicas are connected, and while the session's window of outstanding requests is
// full. Before a session's first request, it also waits for the replicas to report which numbers are free. For
// this reason, Done must not call Start.
//
// If ctx ends, the client notices within 25 ms and ends the calls.
func (s *Session) Start(ctx context.Context, calls ...*Call) {
	if ctx.Done() != nil {
		s.c.watchContexts()
	}

	if !s.c.o.Unchecked {
		for _, call := range calls {
			call.checker = s.c
			call.ctx = ctx
		}
	}
	finished(s.start(ctx, calls))
}

// A waiter is a Call whose Done function signals a channel, so that a caller can block on it.
type waiter struct {
	Call
	done chan struct{}
}

// newWaiter returns a waiter from the client's pool. Each client has its own pool, because a channel that was
// created in a testing/synctest bubble must not be used outside it.
func (c *Client) newWaiter() *waiter {
	if w, ok := c.waiters.Get().(*waiter); ok {
		return w
	}

	// The channel has room for the one signal, so Done never blocks.
	w := &waiter{done: make(chan struct{}, 1)}
	w.Done = func(*Call) { w.done <- struct{}{} }
	return w
}

// A draft is a request that has no number yet.
type draft struct {
	op   []byte
	key  []byte       // key is the header of an attempt with an idempotency key, or nil.
	kind request.Kind // kind is 0 for request.KindOperation.
}

// wait orders a request, and returns its number and result. If number is nil, it gets the session's next number.
func (s *Session) wait(ctx context.Context, d draft, number *uint64) (uint64, Result, error) {
	w := s.c.newWaiter()
	w.Op = d.op
	w.key = d.key
	w.Read = d.kind == request.KindRead
	finished(s.order(ctx, number, []*Call{&w.Call}))

	// The number must be read now, because await hands the waiter on to other callers.
	used := w.Number
	r, err := s.await(ctx, w)
	return used, r, err
}

// await waits until w's call or ctx ends, and then returns w to the pool.
func (s *Session) await(ctx context.Context, w *waiter) (Result, error) {
	select {
	case <-w.done:
	case <-ctx.Done():
		// The signal comes either from here or from whatever else ends the call. It must be consumed in any case, or it
		// would wake the waiter's next user.
		finished(s.abandon(&w.Call, ctx.Err()))
		<-w.done
	}

	result := w.Result
	err := w.Err

	w.Op = nil
	w.key = nil
	w.Result = Result{}
	w.Err = nil
	s.c.waiters.Put(w)
	return result, err
}

// finished calls Done for each call. The client's mutex must not be held.
func finished(calls []*Call) {
	for _, call := range calls {
		call.finish()
	}
}
