package pbftclient

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/internal/client/private"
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

// orderReads is like order, for calls that may include reads.
func (s *Session) orderReads(ctx context.Context, calls []*Call, hint private.Hint) (ended []*Call) {
	return s.order(ctx, nil, s.setReadsAside(ctx, calls, hint))
}

// setReadsAside starts ordering the reads among calls under another client id, if the caller may be choosing
// the session's numbers. It returns the calls that are left for the session itself.
func (s *Session) setReadsAside(ctx context.Context, calls []*Call, hint private.Hint) []*Call {
	isRead := func(call *Call) bool { return call.Read }
	if !slices.ContainsFunc(calls, isRead) {
		return calls
	}

	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()

	// The reads can stay if this package numbers the session's requests, or is about to. They also stay if the client
	// is closed, because no goroutine may start then, and order fails them.
	writes := slices.DeleteFunc(slices.Clone(calls), isRead)
	automaticNumbers := !s.chosen && (s.counted || len(writes) > 0)
	if c.closed || (automaticNumbers && !c.confirm.standing.readOnly) {
		return calls
	}

	for _, call := range calls {
		if call.Read {
			c.wg.Go(func() {
				r, err := s.readAside(ctx, call.Op, hint)
				r.Number = 0 // the number belongs to another client id
				call.Result = r
				call.Err = err
				call.Done(call)
			})
		}
	}
	return writes
}

// readAside orders a read or, if the key may not submit, reads ahead instead.
func (s *Session) readAside(ctx context.Context, op []byte, hint private.Hint) (Result, error) {
	readOnly := s.c.standing().readOnly
	if readOnly {
		if r, ok, err := s.readAhead(ctx, op, hint); ok || err != nil {
			return r, err
		}
	}

	// The client's idea of its rights may be out of date in either direction, so the replicas have the last word.
	r, err := s.orderAside(ctx, op)
	switch {
	case readOnly && err == nil: // The key has been granted the right since.
		s.c.mu.Lock()
		s.c.confirm.standing.readOnly = false
		s.c.mu.Unlock()
	case !readOnly && request.Lacks(err, request.RightSubmit):
		if r, ok, err := s.readAhead(ctx, op, hint); ok || err != nil {
			return r, err
		}
	}
	return r, err
}

// noteRefusal records whether the key has been refused for lack of RightSubmit. The caller must hold c.mu.
func (c *Client) noteRefusal(err error) {
	c.confirm.standing.readOnly = request.Lacks(err, request.RightSubmit)
}

// orderAside orders a read under a client id that only reads use.
func (s *Session) orderAside(ctx context.Context, op []byte) (Result, error) {
	c := s.c
	if c.o.Signer == nil {
		return c.readSession().Submit(ctx, op)
	}
	return s.underReadersID(ctx, func(under *Session) (Result, error) { return under.SubmitShared(ctx, op) })
}

// underReadersID calls order with the session in which a client that has a key orders a read.
func (s *Session) underReadersID(ctx context.Context, order func(*Session) (Result, error)) (Result, error) {
	c := s.c

	// All programs with this name share the id, so that it counts only once against their quota.
	owner := request.NameOf(s.id)
	if owner == request.AdminClient {
		owner = request.AdminID(c.o.ownKey())
	}

	shared, err := c.Session(owner + readsSuffix)
	if err == nil {
		var r Result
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
