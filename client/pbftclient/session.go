package pbftclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pbft-go/pbft/client/internal/privateapi"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/replies"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A Session orders operations under one client id, and keeps track of that id's request numbers. It is safe for
// concurrent use by multiple goroutines. A session returned by [Client.Session] lives as long as its Client.
type Session struct {
	sessionPart // the API for the rest of this module; see client_private.go

	c       *Client
	id      string
	session uint64 // the session number in every request and reply; random for a permanent session
	handle  uint32 // identifies the session on every stream
	drawn   bool   // set if the client id was chosen at random, so that no other program uses it
	kind    request.Kind

	begun sync.Once     // starts takeOver
	first chan struct{} // closed once takeOver has chosen the first number

	// The remaining fields are guarded by the client's mutex.
	next    uint64        // the number of the next request
	out     window        // the outstanding requests
	queue   []uint64      // the numbers of the requests that are waiting to be sent to the primary
	line    line          // the callers that are waiting for a number
	listed  bool          // set while the session is in Client.waiting
	room    chan struct{} // closed when the window moves; nil if no goroutine is waiting for that
	source  int           // the index of the replica that sends full results
	opening []opening     // the latest Open, by replica; trailing absent conns may have no entry
	users   int           // the reference count of a temporary session
	counted bool          // set once this package has chosen a number
	chosen  bool          // set once the caller has chosen a number
	blocks  replies.Blocks
	asked   int // the number of outstanding requests whose slot.votes is not nil
	queries []*query
	owed    owedAnswers

	progress progress
}

func newSession(c *Client, id string, handle uint32) *Session {
	s := &Session{
		c:       c,
		id:      id,
		session: request.ShortSession(random()),
		handle:  handle,
		kind:    request.KindOperation,
		next:    uint64(time.Now().UnixMicro()),
		source:  int((c.spread + uint64(handle)) % uint64(len(c.conns))),
		opening: make([]opening, len(c.conns)),
		first:   make(chan struct{}),
	}
	private.Set[privateapi.Session](s, privateSession{s})
	return s
}

// ID returns the session's client id.
func (s *Session) ID() string { return s.id }

// start sends the reads among calls to the replicas, and orders the other calls. It returns the calls that ended
// immediately.
func (s *Session) start(ctx context.Context, calls []*Call) (ended []*Call) {
	if !slices.ContainsFunc(calls, func(call *Call) bool { return call.Read }) {
		return s.order(ctx, nil, calls)
	}

	c := s.c
	c.awaitReplicas(ctx)

	c.mu.Lock()
	c.clock = c.now()
	var writes []*Call
	for _, call := range calls {
		if !call.Read {
			writes = append(writes, call)
			s.counted = true
		} else if err := s.beginRead(ctx, call, readGoal{kind: orOrder}); err != nil {
			ended = s.rescueLater(ctx, call, err, ended)
		}
	}
	c.sendAndUnlock()

	return append(ended, s.order(ctx, nil, writes)...)
}

// order adds calls to the window, one after the other, and has them sent. If number is nil, they get the
// session's next numbers. It returns the calls that ended immediately.
func (s *Session) order(ctx context.Context, number *uint64, calls []*Call) (ended []*Call) {
	if len(calls) == 0 {
		return nil
	}

	// No other program has used a random client id, so there is no need to ask the replicas for its first number.
	if number == nil && !s.drawn {
		s.begin(ctx)
	}

	renewal := privateapi.IsRenewal(ctx)

	// Sending is left to the end, so that the calls can share a message and a signature.
	c := s.c
	c.mu.Lock()
	defer c.sendAndUnlock()
	c.clock = c.now()
	s.counted = s.counted || number == nil

	// A caller that gets no turn has a reason to give up, which place reports.
	if number == nil && !renewal && s.awaitTurn(ctx) {
		defer s.line.passTurn()
	}

	for i, call := range calls {
		if err := s.place(ctx, number, call, renewal); err != nil {
			call.Err = err
			ended = append(ended, call)

			// An invalid operation fails only its own call, but these causes apply to all the remaining ones.
			if ctx.Err() != nil || c.closed {
				for _, rest := range calls[i+1:] {
					rest.Err = err
				}
				ended = append(ended, calls[i+1:]...)
				break
			}
		}
	}
	return ended
}

// place waits until the window has room, and then assigns the call its number and queues it.
func (s *Session) place(ctx context.Context, number *uint64, call *Call, renewal bool) error {
	c := s.c
	call.Result = Result{}
	call.Err = nil
	if number != nil && *number > request.MaxNumber {
		return invalid("request number %d exceeds the maximum of %d", *number, uint64(request.MaxNumber))
	}

	assigned, err := s.waitForRoom(ctx, number, renewal)
	if err != nil {
		return err
	}

	// These checks follow the wait, because neither the cluster's limits nor the number is certain before it.
	if len(call.Op) > c.limits.operation {
		return invalid("the operation of %d bytes exceeds the limit of %d", len(call.Op), c.limits.operation)
	}
	if assigned > request.MaxNumber {
		return invalid("client %q has used up its numbers or has been retired: use another client id", s.id)
	}

	call.Number = assigned
	req := s.out.add(assigned)
	req.call = call
	req.ctx = ctx
	req.renewal = renewal
	req.begun = c.clock
	req.since = c.executed.Load()

	s.next = max(s.next, assigned+1)
	s.enqueue(req)
	c.outstanding++
	return nil
}

// waitForRoom waits until a number fits into the window, and returns it. If number is nil, it uses the
// session's next number. It releases the client's mutex while it waits.
//
// If the number is already outstanding, waitForRoom waits for the other call to end instead of failing. That
// call may have the same operation, and only the replicas can tell whether the number is being reused.
func (s *Session) waitForRoom(ctx context.Context, number *uint64, renewal bool) (uint64, error) {
	c := s.c
	if renewal {
		s.line.renewals++
		defer func() {
			s.line.renewals--
			s.moved()
		}()
	}

	for wasBusy := false; ; {
		// The number is picked afresh each time, because other calls take numbers while the mutex is released.
		candidate := s.next
		if number != nil {
			candidate = *number
			s.chosen = true
		}

		// Another call with this number may have sent the very same request. If this call has found one and is then cut
		// short, it reports an unknown outcome, since ErrNotSent would promise that the operation is never executed.
		busy := number != nil && s.out.at(candidate) != nil

		switch {
		case c.closed && (busy || wasBusy):
			return 0, &UnknownError{Client: s.id, Number: candidate, Cause: ErrClosed, state: c.state()}
		case c.closed:
			return 0, errUnsent
		case ctx.Err() != nil && (busy || wasBusy):
			return 0, &UnknownError{Client: s.id, Number: candidate, Cause: ctx.Err(), state: c.state()}
		case ctx.Err() != nil:
			return 0, fmt.Errorf("%w: %w (%s)", ErrNotSent, ctx.Err(), c.state())
		case busy:
			wasBusy = true
		case c.confirm.refusal != nil:
			// checkRefusal may release the mutex, so everything must be checked again afterwards.
			err := c.checkRefusal(ctx)
			if err != nil && wasBusy {
				return 0, s.unknownDespite(candidate, err)
			}
			if err != nil {
				return 0, err
			}

			c.clock = c.now()
			continue
		case c.settled && s.hasRoom(candidate, number != nil, renewal):
			return candidate, nil
		}

		if s.room == nil {
			s.room = make(chan struct{})
		}

		// The window moves only when the calls that were already placed end, and they may not have been sent yet.
		c.retryLoop.wake()
		c.wakeTarget()
		c.awaitClosed(ctx, s.room)
	}
}

// unknownDespite converts an error from checkRefusal for a request that another call may have sent. The result matches
// neither ErrNotSent nor *RefusedError, since both promise that the request was not executed.
func (s *Session) unknownDespite(number uint64, refusal error) *UnknownError {
	if refused, ok := errors.AsType[*RefusedError](refusal); ok {
		return s.unknownAfter(number, refused)
	}

	if unsent, ok := errors.AsType[markedError](refusal); ok {
		refusal = unsent.error
	}
	cause := markedError{error: errors.New("the cluster became unusable"), mark: refusal}
	return &UnknownError{Client: s.id, Number: number, Cause: cause, state: refusal.Error()}
}

// moved wakes the goroutines that are waiting for room in the window.
func (s *Session) moved() {
	if s.room != nil {
		close(s.room)
		s.room = nil
	}
}

// enqueue queues a request for the primary.
func (s *Session) enqueue(r *slot) {
	if r.queued {
		return
	}
	r.queued = true
	s.c.joinGathering(r)
	s.show(r)

	if len(s.queue) > 2*s.out.count+minSlots {
		// Nothing drains the queue while no replica is connected, so drop the requests that have ended.
		s.queue = slices.DeleteFunc(s.queue, func(x uint64) bool { return s.out.at(x) == nil })
	}

	// Callers that choose their own numbers overtake each other, but only ascending numbers can share a group.
	if n := len(s.queue); n > 0 && s.queue[n-1] > r.number {
		s.progress.requeued = true
	}
	s.queue = append(s.queue, r.number)

	if !s.listed {
		s.listed = true
		s.c.waiting = append(s.c.waiting, s)
	}
}

// end removes a request from the window and returns its call. The caller must invoke Done after releasing the mutex.
func (s *Session) end(req *slot, result Result, err error) *Call {
	call := req.call
	call.Result = result
	call.Err = err

	// A placeholder ends without an error, whatever became of its request, so it is no sign of progress.
	if err == nil && !req.elsewhere {
		s.c.gaveUp = 0
		s.c.executed.Store(result.N)
	}
	if err != nil && !req.elsewhere {
		call.Err = withID(err, s.ownID(req.number, req.since))
	}

	// Removing the request clears its slot, so everything that reads the slot comes first.
	if req.votes != nil {
		req.votes.Clear()
		s.asked--
	}
	s.observe(req, err)
	s.c.noteWait(req)
	s.out.remove(req)
	s.c.outstanding--
	s.moved()
	return call
}

// giveUp ends a request whose context has ended.
func (s *Session) giveUp(r *slot, cause error) *Call {
	if !r.sent {
		return s.end(r, Result{}, fmt.Errorf("%w: %w (%s)", ErrNotSent, cause, s.c.state()))
	}

	// If callers always give up before a retry is due, no single request ever exposes a faulty primary. The client
	// therefore keeps track of such waits across calls.
	s.c.gaveUp = cmp.Or(s.c.gaveUp, s.c.now())
	s.c.countLost(r.begun)

	return s.end(r, Result{}, &UnknownError{Client: s.id, Number: r.number, Cause: cause, state: s.c.stateSince(r.begun)})
}

// stateSince is like state, but adds the reasons that replicas have given since a time for accepting no requests. If a
// quorum has refused, a reason on which f+1 agree takes the place of the client's own guesses.
func (c *Client) stateSince(begun int64) string {
	state := c.state()
	var reasons quorum.Tally[string]
	for _, k := range c.conns {
		if k.notReady != "" && k.notReadyAt >= begun {
			reasons.Add(k.index, k.notReady)
			state += fmt.Sprintf("; replica %d says %q", k.index, k.notReady)
		}
	}

	if agreed, ok := reasons.Agreed(c.voters); ok && c.voters.Decide(reasons.Heard()) {
		return "the replicas say: " + escape.Printable(agreed)
	}
	return state
}

// abandon ends a call whose caller has stopped waiting, and returns it. It returns nil if the call is not pending.
func (s *Session) abandon(call *Call, cause error) []*Call {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()

	if call.Read {
		if ended := s.c.abandonRead(call, cause); ended != nil {
			return ended
		}
	}

	// A read that has fallen back on ordering may be in the window too. The number alone is not enough, because the
	// call may have ended, and another may have taken its slot.
	if r := s.out.at(call.Number); r != nil && r.call == call {
		return []*Call{s.giveUp(r, cause)}
	}
	return nil
}

// endAll ends all outstanding calls and queries of a client that is being closed.
func (s *Session) endAll(ended []*Call) []*Call {
	unknown := func(number uint64) error {
		return &UnknownError{Client: s.id, Number: number, Cause: ErrClosed, state: "the client is no longer listening"}
	}

	s.out.each(func(r *slot) {
		err := errUnsent
		if r.sent {
			err = unknown(r.number)
		}
		ended = append(ended, s.end(r, Result{}, err))
	})

	for _, q := range s.queries {
		q.fail(unknown(q.number))
	}
	s.queue = nil
	s.queries = nil
	return ended
}
