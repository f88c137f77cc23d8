package pbftclient

import (
	"context"
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/internal/request"
)

// A number belongs to the session that uses it first: the same number under the same
// session returns the stored result. Programs that choose numbers may reuse one by
// mistake, and after a restart they must be able to get an earlier result. So each such
// request has a session of its own, derived from its operation, as for JSON callers.

// maxSingles bounds the sessions of single requests. It is below maxSessions, because
// replicas learn late which sessions were closed.
const maxSingles = maxSessions / 4

// singleKey identifies the session of a single request. Requests with the same
// operation share it.
type singleKey struct {
	client  string
	session uint64
}

// SubmitNumber is Submit with a number of the caller's choice, below 2^53. It is
// idempotent: the same number and operation return the stored result, to any program.
// Another operation with that number gets ErrNumberReused.
func (s *Session) SubmitNumber(ctx context.Context, number uint64, op []byte) (Result, error) {
	return s.SubmitUnder(ctx, number, 0, op)
}

// SubmitUnder is SubmitNumber for programs that submit for others and choose the
// session as well. Session 0 is derived from the operation.
func (s *Session) SubmitUnder(ctx context.Context, number, session uint64, op []byte) (Result, error) {
	if number > request.MaxNumber {
		return Result{}, invalid("number %d, the largest allowed is %d", number, uint64(request.MaxNumber))
	}
	place, err := s.reserve(ctx, number)
	if err != nil {
		return Result{}, err
	}
	defer s.free(place)
	if session == 0 {
		session = request.SessionOfData(s.c.clusterID(), op)
	}
	r, err := s.submitAlone(ctx, number, op, session, request.KindOperation)
	if errors.Is(err, ErrNumberReused) {
		return s.earlier(ctx, number, op)
	}
	return r, err
}

// reserve waits until a number fits into the window, and reserves its place for a
// request of another session.
func (s *Session) reserve(ctx context.Context, number uint64) (*Call, error) {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clock = c.now()
	if _, err := s.waitForRoom(ctx, &number); err != nil {
		return nil, err
	}
	place := &Call{Number: number, Done: func(*Call) {}}
	r := s.out.add(number)
	r.call, r.ctx, r.elsewhere = place, context.Background(), true
	s.next = max(s.next, number+1)
	c.outstanding++
	return place, nil
}

func (s *Session) free(place *Call) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if r := s.out.at(place.Number); r != nil && r.call == place {
		s.end(r, Result{}, nil)
	}
}

// submitAlone submits one request in a session of its own.
func (s *Session) submitAlone(ctx context.Context, number uint64, op []byte, session uint64, kind request.Kind) (Result, error) {
	one, err := s.c.openSingle(s.id, session, kind)
	if err != nil {
		return Result{}, err
	}
	defer s.c.closeSingle(one)
	return one.wait(ctx, op, &number)
}

func (s *Session) isSingle() bool { return s.handle >= maxSessions }

func (c *Client) openSingle(id string, session uint64, kind request.Kind) (*Session, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := singleKey{id, session}
	s := c.singleOf[key]
	switch {
	case c.closed:
		return nil, errUnsent
	case s != nil:
		s.users++
		return s, nil
	case len(c.singles) >= maxSingles:
		return nil, fmt.Errorf("%w: %d requests with numbers of their own are outstanding, the most allowed: wait for some", ErrNotSent, maxSingles)
	}
	for c.single = max(c.single+1, maxSessions); c.singles[c.single] != nil; { // handles repeat after 4 billion
		c.single = max(c.single+1, maxSessions)
	}
	s = newSession(c, id, c.single)
	s.session, s.kind, s.users = session, kind, 1
	c.singles[s.handle], c.singleOf[key] = s, s
	c.open(s)
	return s, nil
}

func (c *Client) closeSingle(s *Session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.users--; s.users > 0 {
		return
	}
	delete(c.singles, s.handle)
	delete(c.singleOf, singleKey{s.id, s.session})
	for _, k := range c.conns {
		s.release(k)
		if k.up {
			k.closes = append(k.closes, s.handle)
		}
	}
}

// release frees the results that a replica sent to the session.
func (s *Session) release(k *conn) {
	if t := &s.tally; k.index < len(t.rings) {
		for i := range t.rings[k.index] {
			s.c.release(k, &t.rings[k.index][i])
		}
	}
}

// SubmitShared is Submit for a client id that several programs use at the same time. It
// asks the replicas for a free number before each operation, and tries another one if a
// program was faster.
func (s *Session) SubmitShared(ctx context.Context, op []byte) (Result, error) {
	return s.submitShared(ctx, op, request.KindOperation)
}

func (s *Session) submitShared(ctx context.Context, op []byte, kind request.Kind) (Result, error) {
	for spread := uint64(minSpread); ; spread *= 2 {
		number, err := s.c.freeNumber(ctx, s.id, spread)
		if err != nil {
			return Result{}, err
		}
		r, err := s.submitAlone(ctx, number, op, random(), kind)
		if !errors.Is(err, ErrNumberReused) {
			return r, err
		}
	}
}
