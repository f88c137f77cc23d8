package pbftclient

import (
	"context"
	"errors"
	"math"

	"github.com/pbft-go/pbft/client/internal/privateapi"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Programs that share a client id use and close each other's numbers. A request gets another number only once f+1
// replicas have confirmed that its old one can never execute it.

// An attempt is the submission of an operation under one automatic number, and how it has ended.
type attempt struct {
	id     RequestID
	result Result
	err    error
}

// renumber returns the final outcome of op, whose first attempt has ended. Whenever an attempt has certainly lost its
// number, renumber calls again for the next one, and tells it how many numbers have expired so far.
func (s *Session) renumber(
	ctx context.Context, op []byte, last attempt, again func(expiries int) attempt,
) (Result, error) {
	for expiries := 0; ; last = again(expiries) {
		// An expired number may have executed the operation before it was closed. Taking a new number without finding
		// out could execute it twice.
		if errors.Is(last.err, ErrExpired) {
			expiries++
			last.result, last.err = s.settleRequest(ctx, last.id, op, last.err)
		}
		if !errors.Is(last.err, ErrNumberReused) {
			return last.result, last.err
		}
	}
}

// SubmitShared implements privateapi.Session.
func (p privateSession) SubmitShared(ctx context.Context, op []byte) (privateapi.Result, error) {
	s := p.s
	number, err := s.c.freeNumber(ctx, s.id, minSpread)
	if err != nil {
		return privateapi.Result{}, err
	}

	r, err := s.submitFrom(ctx, number, op, request.KindOperation)
	r, err = s.c.checked(ctx, op, r, err)
	return privateapi.Result(r), err
}

// submitFrom orders op under a number that was free a moment ago or, if it loses that one, under a later number.
func (s *Session) submitFrom(ctx context.Context, number uint64, op []byte, kind request.Kind) (Result, error) {
	d := draft{op: op, kind: kind}
	first := s.attemptInTemporary(ctx, s.newID(number), d)
	return s.renumber(ctx, op, first, func(expiries int) attempt {
		free, err := s.c.freeNumber(ctx, s.id, math.MaxUint32)
		if err != nil {
			return attempt{err: err}
		}
		return s.attemptInTemporary(ctx, s.newID(s.c.aimAhead(free, expiries)), d)
	})
}

// aimAhead returns a number beyond a free one, for an operation whose numbers keep expiring on their way. A distant
// program would otherwise never catch up with a near, busy one.
func (c *Client) aimAhead(free uint64, expiries int) uint64 {
	const patience, maxDoublings = 2, 6
	if expiries < patience {
		return free
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	return free + c.limits.window<<min(expiries-patience, maxDoublings)
}

// renumbers reports whether the session gives a request another number if it loses the first. A session from Claim
// must fail instead, so that its program notices that it has lost the id.
func (s *Session) renumbers() bool { return s.c.o.Signer != nil && !s.isTemporary() }

// mustRenumber reports whether an attempt that ended with err is a case for rejoin.
func (s *Session) mustRenumber(err error) bool { return s.renumbers() && lostNumber(err) }

// lostNumber reports whether err says that a request's number is used or closed.
func lostNumber(err error) bool { return errors.Is(err, ErrNumberReused) || errors.Is(err, ErrExpired) }

// since returns a batch that was executed before the session's next request.
func (s *Session) since(ctx context.Context) uint64 {
	// A new client has not seen any batch yet, but learns of one while the session's first number is chosen.
	if s.renumbers() {
		s.begin(ctx)
	}
	return s.c.executed.Load()
}

// ownID returns the id of a request that was sent in the session itself.
func (s *Session) ownID(number, since uint64) RequestID {
	return RequestID{Client: s.id, Number: number, Session: s.session, Since: since}
}

// attemptNext sends a new request, under the session's next number.
func (s *Session) attemptNext(ctx context.Context, d draft) attempt {
	since := s.since(ctx)
	number, result, err := s.wait(ctx, d, nil)
	return attempt{id: s.ownID(number, since), result: result, err: err}
}

// rejoin takes over after other programs have overtaken the session's own numbers, and returns the final outcome of op.
func (s *Session) rejoin(ctx context.Context, op []byte, lost attempt) (Result, error) {
	r, err := s.renumber(ctx, op, lost, func(expiries int) attempt {
		if err := s.catchUp(ctx, expiries); err != nil {
			return attempt{err: err}
		}
		return s.attemptNext(ctx, draft{op: op})
	})

	if errors.Is(err, ErrExpired) {
		_ = s.catchUp(ctx, 0) // This only keeps the next call from failing too.
	}
	return r, err
}

// catchUp skips the numbers that other programs have used, and a random number of further ones.
func (s *Session) catchUp(ctx context.Context, expiries int) error {
	number, err := s.c.reserveNumber(ctx, s.id, unreserved, math.MaxUint32)
	if err != nil {
		return err
	}
	number = s.c.aimAhead(number, expiries)

	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.next = max(s.next, number)
	return nil
}
