package pbftclient

import (
	"cmp"
	"context"
	"fmt"

	"github.com/pbft-go/pbft/internal/protocol/replies"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A number belongs to the session that uses it first, and sending it again under the same session returns the
// stored result. A program that chooses its own numbers must be able to get an earlier result after a restart,
// but must also be told if it reuses a number by mistake. Each such request therefore gets a temporary session
// of its own, whose session number is derived from the operation, just as it is for JSON callers.
//
// A session is temporary if it is closed once its last user has released it. Calls with the same session number share
// it, so it may live long and carry many requests, as those from Borrow and Claim do.

// maxTemporaries is the maximum number of temporary sessions. It is well below maxSessions, because the replicas
// learn of closed sessions with a delay.
const maxTemporaries = maxSessions / 4

// A temporaryKey identifies a temporary session. Requests of one client id with the same operation share a session.
type temporaryKey struct {
	client  string
	session uint64
}

// SubmitNumber is like [Session.Submit], but the caller chooses the request's number, which must be below 2^53.
// It is idempotent: repeating the call with the same number and operation returns the stored result, even in
// another program. If the number was used for a different operation, or was closed without being used, SubmitNumber
// returns [ErrNumberReused].
//
// Do not use Submit and SubmitNumber with the same client id. Submit takes its numbers from the clock, which
// causes all smaller numbers to expire. To retry a call of Submit, use [Session.Send].
func (s *Session) SubmitNumber(ctx context.Context, number uint64, op []byte) (Result, error) {
	r, err := s.submitAs(ctx, RequestID{Client: s.id, Number: number}, op)
	return s.c.checked(ctx, op, r, err)
}

// submitAs orders op under an id that may have been sent before.
func (s *Session) submitAs(ctx context.Context, id RequestID, op []byte) (Result, error) {
	a := s.attemptAs(ctx, id, draft{op: op})
	if lostNumber(a.err) {
		return s.settleRequest(ctx, id, op, a.err)
	}
	return a.result, a.err
}

// attemptAs sends a request under the given id, and does not look behind a number that is used or closed.
func (s *Session) attemptAs(ctx context.Context, id RequestID, d draft) attempt {
	if err := s.checkID(id); err != nil {
		return attempt{id: id, err: err}
	}

	// The window belongs to the client id, but the request travels in a session of its own. Without a place here,
	// concurrent requests could get so far apart that the higher numbers close the lower ones.
	place, err := s.reserve(ctx, &id.Number)
	if err != nil {
		return attempt{id: id, err: withID(err, id)}
	}
	defer s.free(place)

	return s.attemptInTemporary(ctx, id, d)
}

// reserve waits until a number fits into the window, and reserves its slot for a request that is sent in a
// temporary session. If chosen is nil, it takes the session's next number. It returns a placeholder call, which the
// caller must pass to free.
func (s *Session) reserve(ctx context.Context, chosen *uint64) (*Call, error) {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()

	c.clock = c.now()
	if chosen == nil && s.awaitTurn(ctx) {
		defer s.line.passTurn()
	}
	number, err := s.waitForRoom(ctx, chosen, false)
	if err != nil {
		return nil, err
	}

	// The placeholder's context never ends, so that the retry loop leaves it for free to remove.
	place := &Call{Number: number, Done: func(*Call) {}}
	r := s.out.add(number)
	r.call = place
	r.ctx = context.Background()
	r.elsewhere = true
	s.next = max(s.next, number+1)
	c.outstanding++
	return place, nil
}

// free releases a slot that was taken by reserve.
func (s *Session) free(place *Call) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if r := s.out.at(place.Number); r != nil && r.call == place {
		s.end(r, Result{}, nil)
	}
}

// attemptInTemporary sends a request alone, in a temporary session that follows from its id and its operation.
func (s *Session) attemptInTemporary(ctx context.Context, id RequestID, d draft) attempt {
	if err := s.c.awaitSettled(ctx); err != nil { // The signed session depends on the cluster's id.
		return attempt{id: id, err: err}
	}

	signed := request.SignedSession(s.c.clusterID(), id.Session, d.op)
	one, err := s.c.openTemporary(s.id, signed, cmp.Or(d.kind, request.KindOperation))
	if err != nil {
		return attempt{id: id, err: err}
	}
	defer s.c.closeTemporary(one)

	s.skipNumber(id.Number)
	_, r, err := one.wait(ctx, d, &id.Number)
	if err == nil {
		r.Session = cmp.Or(id.Session, r.Session)
	}
	return attempt{id: id, result: r, err: withID(err, id)}
}

// skipNumber keeps Submit from using a number that was picked for another request under the same client id, such as a
// grant. If Submit has not been called yet, takeOver skips the used numbers instead.
func (s *Session) skipNumber(number uint64) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.counted {
		s.next = max(s.next, number+1)
	}
}

// isTemporary reports whether s is a temporary session.
func (s *Session) isTemporary() bool { return s.handle >= maxSessions }

// openTemporary returns the temporary session for a client id and session number, opening it if necessary. Each
// successful call must be matched by a call of closeTemporary.
func (c *Client) openTemporary(id string, session uint64, kind request.Kind) (*Session, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	key := temporaryKey{client: id, session: session}
	s := c.temporaryOf[key]
	switch {
	case c.closed:
		return nil, errUnsent
	case s != nil:
		s.users++
		return s, nil
	case len(c.temporaries) >= maxTemporaries:
		return nil, fmt.Errorf("%w: the limit of %d outstanding requests with caller-chosen numbers has been reached; wait "+
			"for some of them to finish",
			ErrNotSent, maxTemporaries)
	}

	s = newSession(c, id, c.nextTemporaryHandle())
	s.session = session
	s.kind = kind
	s.users = 1
	c.temporaries[s.handle] = s
	c.temporaryOf[key] = s
	c.open(s)
	return s, nil
}

func (c *Client) closeTemporary(s *Session) {
	c.mu.Lock()
	defer c.mu.Unlock()

	s.users--
	if s.users > 0 {
		return
	}

	delete(c.temporaries, s.handle)
	delete(c.temporaryOf, temporaryKey{client: s.id, session: s.session})

	// Unconfirmed results count against their replica's allowance, which would otherwise shrink for good.
	s.blocks.DropIf(func(replies.Sender) bool { return true })
	for _, k := range c.conns {
		if k.up {
			k.closes = append(k.closes, s.handle)
		}
	}
}
