package pbftclient

import (
	"context"
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/client/internal/privateapi"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A read that has to be ordered needs a request number. If it took one under its caller's client id, it could
// use up a number that the caller chooses later, or make that number expire. It is therefore ordered under
// another id, unless the caller lets this package choose all of the session's numbers.

const (
	// readsSuffix is appended to a key's name to form the client id of its ordered reads.
	readsSuffix = "/~reads"

	// leastFromClock separates the numbers that this package takes from the clock, which are in microseconds, from
	// those that a caller is likely to choose: counters, and times in seconds or milliseconds.
	leastFromClock = 1 << 49
)

// rescueLater completes a read whose first attempt has ended with failure. The remaining steps wait for the replicas,
// so they run on a goroutine of their own. The caller must hold the client's mutex.
func (s *Session) rescueLater(ctx context.Context, call *Call, failure error, ended []*Call) []*Call {
	if s.c.closed {
		call.Err = errUnsent
		return append(ended, call)
	}

	s.c.wg.Go(func() {
		r, err := s.c.persist(ctx, func() (Result, error) {
			if errors.Is(failure, errAgain) {
				r, err := s.askRead(ctx, call.Op, readGoal{kind: orFail, repeated: true})
				if !errors.Is(err, errOrder) {
					return r, err
				}
			}

			failure = errAgain // If the batch has no room for the read, the replicas may agree by then.
			return s.lastResort(ctx, call.Op)
		})

		s.c.mu.Lock() // A caller that gives up looks at the number.
		call.Number = r.Number
		s.c.mu.Unlock()
		call.Result = r
		call.Err = err
		call.finish()
	})
	return ended
}

// lastResort orders a read or, if the key may not submit, reads ahead instead.
func (s *Session) lastResort(ctx context.Context, op []byte) (Result, error) {
	readOnly := s.c.standing().readOnly
	if readOnly {
		if r, ok, err := s.readAhead(ctx, op); ok || err != nil {
			return r, err
		}
	}

	// The client's idea of its rights may be out of date in either direction, so the replicas have the last word.
	r, err := s.orderRead(ctx, op, func(kind request.Kind) (Result, error) { return s.submitRead(ctx, op, kind) })
	switch {
	case readOnly && err == nil: // The key has been granted the right since.
		s.c.mu.Lock()
		s.c.confirm.standing.readOnly = false
		s.c.mu.Unlock()
	case !readOnly && request.Lacks(err, request.RightSubmit):
		if r, ok, err := s.readAhead(ctx, op); ok || err != nil {
			return r, err
		}
	}
	return r, err
}

// noteRefusal records whether the key has been refused for lack of RightSubmit. The caller must hold c.mu.
func (c *Client) noteRefusal(err error) {
	c.confirm.standing.readOnly = request.Lacks(err, request.RightSubmit)
}

// submitRead submits a read as a request of the given kind, under a client id whose numbers this package chooses.
func (s *Session) submitRead(ctx context.Context, op []byte, kind request.Kind) (Result, error) {
	c := s.c
	if s == c.first && c.service != nil {
		return c.service.submitRead(ctx, op, kind)
	}

	c.mu.Lock()
	hasNumbers := s.counted && !s.chosen && !c.confirm.standing.readOnly
	c.mu.Unlock()
	if hasNumbers {
		return s.submitNextRead(ctx, op, kind)
	}

	return s.underReadersID(ctx, func(under *Session) (Result, error) {
		if under.drawn {
			return under.submitNextRead(ctx, op, kind)
		}
		return under.submitSharedRead(ctx, op, kind)
	})
}

// submitNextRead is like Submit, for a read.
func (s *Session) submitNextRead(ctx context.Context, op []byte, kind request.Kind) (Result, error) {
	if kind == request.KindOperation {
		return s.submit(ctx, op)
	}

	_, r, err := s.wait(ctx, draft{op: op, kind: kind}, nil)
	if s.mustRenumber(err) {
		_ = s.catchUp(ctx, 0) // If this fails, so does the next attempt.
		return r, errAgain
	}
	return r, err
}

// submitSharedRead orders a read under a number that the replicas have reserved.
func (s *Session) submitSharedRead(ctx context.Context, op []byte, kind request.Kind) (Result, error) {
	number, err := s.c.freeNumber(ctx, s.id, minSpread)
	if err != nil {
		return Result{}, err
	}

	r, err := s.submitFrom(ctx, number, op, kind)
	if kind == request.KindRead && lostNumber(err) {
		return r, errAgain
	}
	return r, err
}

// underReadersID calls order with a session that only reads use, if there can be one.
func (s *Session) underReadersID(ctx context.Context, order func(*Session) (Result, error)) (r Result, err error) {
	defer func() { // The number may belong to another client id.
		r.Client = ""
		r.Number, r.Session = 0, 0
	}()

	c := s.c
	if c.o.Signer == nil {
		return order(c.readSession())
	}

	// All programs with this name share the id, so that it counts only once against their quota.
	owner := request.NameOf(s.id)
	if owner == request.AdminClient {
		owner = request.AdminID(c.o.ownKey())
	}

	shared, err := c.Session(owner + readsSuffix)
	if err == nil {
		r, err = order(shared)

		// Only a refusal of the id is worth working around. A key that may not submit would fare no better under
		// another one.
		if _, refused := errors.AsType[*RefusedError](err); !refused || request.Lacks(err, request.RightSubmit) {
			return r, err
		}
	}
	if errors.Is(err, ErrClosed) {
		return Result{}, errUnsent
	}

	// The name has no client id to spare. The caller's own id can be used instead if its numbers come from the clock,
	// because that shows that the caller is not choosing them.
	c.mu.Lock()
	chosen := s.chosen
	c.mu.Unlock()
	next, ownErr := s.NextNumber(ctx)
	if refused, ok := errors.AsType[*RefusedError](ownErr); ok && refused.Reason == "UNAUTHENTICATED" {
		return Result{}, ownErr // The key itself is refused.
	}
	if next >= leastFromClock && !chosen {
		return order(s)
	}
	return Result{}, fmt.Errorf("this read has to be ordered, which takes the client id %q: %w", owner+readsSuffix, err)
}

// readSession returns the session in which a client without a key orders its reads. It has a random client id.
func (c *Client) readSession() *Session {
	c.mu.Lock()

	defer c.mu.Unlock()
	if c.reader == nil {
		c.reader = c.session(fmt.Sprintf("client-%016x", random()))
		c.reader.drawn = true
	}
	return c.reader
}

// OrderRead implements privateapi.Client.
func (p privateClient) OrderRead(ctx context.Context, id privateapi.RequestID, op []byte) (privateapi.Result, error) {
	c := p.c
	if id.Client == "" {
		r, err := c.persist(ctx, func() (Result, error) { return c.service.submitRead(ctx, op, request.KindRead) })
		return privateapi.Result(r), err
	}

	s, release, err := c.Borrow(id.Client)
	if err != nil {
		return privateapi.Result{}, err
	}
	defer release()

	a := s.attemptAs(ctx, RequestID(id), draft{op: op, kind: request.KindRead})
	return privateapi.Result(a.result), a.err
}
