package pbftclient

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
)

// Read returns the result of an operation that does not change the state, such as a get. It is linearizable,
// like [Session.Submit]: the result reflects every operation that was answered, to any client, before Read was
// called.
//
// Read refuses an operation that would write with [ErrNotARead]. It orders the operation only as a last resort, if
// the application needs the time or the replicas keep answering from different states. Result.N is then the batch
// that answered it. A key with only [RightQuery] waits for a later batch instead.
//
// Read returns the same errors as Submit. If the error matches [ErrNotSent], the read may be repeated. An
// [*UnknownError] is possible only before rules version 7, or if the application is no statemachine.StrictReader. The
// operation has then been submitted like a write, because the cluster could not say whether it is one.
func (s *Session) Read(ctx context.Context, op []byte) (Result, error) {
	w := s.c.newReadWaiter(op)
	finished(s.start(ctx, []*Call{&w.Call}))
	r, err := s.await(ctx, w)
	return s.c.checked(ctx, op, r, err)
}

func (c *Client) newReadWaiter(op []byte) *waiter {
	w := c.newWaiter()
	w.Op = op
	w.Read = true
	return w
}

// These errors end an attempt at a read.
var (
	errOrder = errors.New("pbftclient: the replicas do not agree without ordering")
	errAgain = errors.New("pbftclient: the read has met a passing obstacle")
)

// TryRead is like [Session.Read], but never orders the operation. If the operation would have to be ordered,
// TryRead returns false and a nil error. It uses no request number, so several programs may call it with the
// same client id. It returns true together with an [*ApplicationError].
func (s *Session) TryRead(ctx context.Context, op []byte) (r Result, ok bool, err error) {
	r, err = s.askRead(ctx, op, readGoal{kind: orFail})
	ok = err == nil
	if errors.Is(err, errOrder) {
		err = nil
		if s.c.standing().readOnly { // The caller could not fall back on ordering.
			r, ok, err = s.readAhead(ctx, op)
		}
	}

	r, err = s.c.checked(ctx, op, r, err)
	return r, ok, err
}

// persist calls attempt until it ends with something other than errAgain.
func (c *Client) persist(ctx context.Context, attempt func() (Result, error)) (Result, error) {
	backoff := wait.Backoff{First: firstReadPause, Max: maxReadPause}
	for {
		r, err := attempt()
		if !errors.Is(err, errAgain) {
			return r, err
		}

		if err := c.pause(ctx, backoff.Next()); err != nil {
			return r, fmt.Errorf("%w: the replicas have had no room for the read: %w", ErrNotSent, err)
		}
	}
}

// askRead reads without ordering.
func (s *Session) askRead(ctx context.Context, op []byte, goal readGoal) (Result, error) {
	return s.c.persist(ctx, func() (Result, error) {
		r, err := s.attemptRead(ctx, op, goal)
		goal.repeated = true
		return r, s.c.withRemedy(ctx, err)
	})
}

// attemptRead makes one attempt at a read, and waits for its end.
func (s *Session) attemptRead(ctx context.Context, op []byte, goal readGoal) (Result, error) {
	c := s.c
	c.awaitReplicas(ctx)

	c.mu.Lock()
	if err := c.prepareRead(ctx, op, &goal); err != nil {
		c.mu.Unlock()
		return Result{}, err
	}

	// A read that cannot start still ends through await, which returns the waiter to the pool.
	w := c.newReadWaiter(op)
	c.clock = c.now()
	if w.Err = s.beginRead(ctx, &w.Call, goal); w.Err != nil {
		w.done <- struct{}{}
	}
	c.sendAndUnlock()
	return s.await(ctx, w)
}

// prepareRead reopens the streams to all replicas if a read needs them, and waits briefly for them. It returns an error
// if the read cannot succeed.
func (c *Client) prepareRead(ctx context.Context, op []byte, goal *readGoal) error {
	if goal.repeated || (goal.namesBatch() && c.streams.phase != direct) {
		c.useAllStreams("a read needs them")
		reopening, cancel := context.WithTimeout(ctx, c.patience())
		defer cancel()
		for c.upMembers() < c.quorum() && c.awaitNews(reopening) {
		}
	}

	if goal.namesBatch() {
		return c.preparePinned(ctx, op)
	}
	return nil
}

// TryRead reads in the default session without ordering the operation. See [Session.TryRead].
func (c *Client) TryRead(ctx context.Context, op []byte) (r Result, ok bool, err error) {
	return c.first.TryRead(ctx, op)
}

// Read returns the result of an operation that does not change the state. The result reflects every write that was
// answered before the call. Read uses the default session; [Session.Read] describes the errors.
func (c *Client) Read(ctx context.Context, op []byte) (Result, error) { return c.first.Read(ctx, op) }

// awaitReplicas waits until a new client is connected to a quorum, because it would otherwise have to order its
// first read. Once enough replicas for ordering are connected, it waits at most Client.patience for the others.
func (c *Client) awaitReplicas(ctx context.Context) {
	for !c.waited.Load() {
		// The channel is taken together with the state, so that no announcement can slip in before the wait.
		c.mu.Lock()
		arrived := c.arrived
		hasQuorum := c.settled && !c.voters.Vouch(c.ahead()) && c.upMembers() >= c.quorum()
		pointless := c.confirm.refusal != nil || c.streams.phase != direct || c.closed
		var late <-chan time.Time
		if c.settled {
			late = time.After(time.Duration(c.pace.reachedAt-c.now()) + c.patience())
		}
		c.mu.Unlock()

		if hasQuorum || pointless {
			c.waited.Store(true)
			return
		}

		select {
		case <-arrived:
		case <-late:
			c.waited.Store(true)
		case <-c.ctx.Done():
			return
		case <-ctx.Done():
			return
		}
	}
}

// announce wakes awaitReplicas and awaitNews.
func (c *Client) announce() {
	if c.arrived != nil {
		close(c.arrived)
	}
	c.arrived = make(chan struct{})
}
