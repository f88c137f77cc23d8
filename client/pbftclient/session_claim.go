package pbftclient

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A program holds a client id by keeping a session for that id open on its streams. To claim an id, the program opens a
// session, and then waits until a quorum has seen that session and no other. If two programs try at the same time,
// their quorums share a correct replica, which tells at least one program about the other.

// Claim returns a session for the first unused client id in the sequence prefix+"0", prefix+"1" and so on. An id is
// unused if no running program holds it. Claim is meant for programs that share a key and have no lasting identity,
// such as the pods of a deployment. However often they restart, they use only as many ids as there are programs running
// at the same time. [Open] does this by itself, so Claim is only needed for the methods of a Session.
//
// The id stays claimed until release is called or the program ends. All calls on the session must have ended before
// release is called. The client must have been created with [AllStreams]. If clients have keys, the key needs
// [RightQuery], and prefix must begin with the key's name and a slash. If the key lacks that right or the
// prefix does not match, Claim returns a [*RefusedError].
//
// While a program is cut off from the cluster, another program may claim its id. This never causes a request to be
// executed twice, but the first program's requests then fail with [ErrExpired] or [ErrNumberReused], and it must call
// Claim again.
func (c *Client) Claim(ctx context.Context, prefix string) (s *Session, release func(), err error) {
	if c.o.Streams != AllStreams {
		return nil, nil, errors.New("pbftclient: Claim needs Options.Streams to be AllStreams")
	}

	for i := 0; ; i++ {
		id := prefix + strconv.Itoa(i)
		if err := request.CheckClient(id); err != nil {
			return nil, nil, fmt.Errorf("pbftclient: %w", err)
		}

		s, err := c.claim(ctx, id)
		if err != nil {
			return nil, nil, err
		}
		if s != nil {
			return s, sync.OnceFunc(func() { c.unclaim(s) }), nil
		}
	}
}

// claim returns a temporary session for a client id, or nil if another program uses the id.
func (c *Client) claim(ctx context.Context, id string) (*Session, error) {
	backoff := wait.Backoff{First: redialFirst, Max: redialMost}
	for {
		// Looking before opening a session avoids disturbing another program that is just claiming the id. Only the
		// second look, with the session open, makes the claim safe.
		session := request.ShortSession(random())
		free, err := c.isFree(ctx, id, session, nil)
		if err != nil || !free {
			return nil, err
		}

		s, err := c.openTemporary(id, session, request.KindOperation)
		if err != nil {
			return nil, err
		}
		free, err = c.isFree(ctx, id, session, s)
		if free {
			return s, nil
		}

		trip := c.unclaim(s)

		// Another program is trying too, and both may give the id up now. The same id is therefore tried again, after a
		// random pause that lets one of them go first.
		if err == nil {
			pause := backoff.Next()
			err = c.pause(ctx, pause+2*trip+rand.N(4*(pause+trip)))
		}
		if err != nil {
			return nil, err
		}
	}
}

// unclaim closes a session, and tells the replicas immediately instead of with the next request. It returns the
// round-trip time to the replicas.
func (c *Client) unclaim(s *Session) time.Duration {
	c.closeTemporary(s)

	c.mu.Lock()
	defer c.mu.Unlock()
	for _, k := range c.conns {
		if k.up {
			k.closeNow = true
			k.wakeUp()
		}
	}
	return c.roundTrip()
}

// isFree reports whether a quorum agrees that no session other than the given one is using the client id. If opened
// is not nil, it is the given session, and the quorum must also confirm that it is open.
func (c *Client) isFree(ctx context.Context, id string, session uint64, opened *Session) (bool, error) {
	ask := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.GetClientInfoResponse, error) {
		return pbftv1.NewClientServiceClient(g).GetClientInfo(ctx, &pbftv1.GetClientInfoRequest{Client: id, Session: session})
	}

	var undecidedSince time.Time
	for again := false; ; again = true {
		view, err := c.votersView()
		if err != nil {
			return false, err
		}

		var free, taken, unopened, old quorum.Set
		var denials quorum.Tally[string]
		for a := range clusterview.Poll(ctx, view, ask) {
			switch {
			case clusterview.Denied(a.Err):
				denials.Add(a.Replica, a.Err.Error())
			case a.Err != nil:
			case a.Value.OthersOpen == nil:
				old = old.With(a.Replica)
			case a.Value.GetOthersOpen(), a.Value.GetNext() > request.MaxNumber: // The id is in use, or retired.
				taken = taken.With(a.Replica)
			case a.Value.GetSessionOpen() || opened == nil:
				free = free.With(a.Replica)
			default:
				unopened = unopened.With(a.Replica)
			}

			switch {
			case view.Voters().Decide(free), view.Voters().Vouch(taken):
				return view.Voters().Decide(free), nil
			case view.Voters().Vouch(old):
				return false, fmt.Errorf("pbftclient: %w", membership.ErrTooOld)
			case view.Voters().Decide(denials.Heard()):
				return false, notClaimable(id, quorum.Explain(&denials, view.Voters()))
			}
		}

		// The session may still be on its way. But if the key has no right to open it, waiting would never end. The
		// check has the replicas report every batch for a while, so it is not made for a session that is merely late.
		if again && view.Voters().Vouch(unopened) {
			if err := opened.checkRightToOpen(ctx, view.Timeout()); err != nil {
				return false, err
			}
		}

		// While one replica is down, another that still holds the session of a dead program can prevent a decision for a long
		// time. After a timeout, treat the id as taken.
		switch {
		case !view.Voters().Decide(free | taken):
			undecidedSince = time.Time{}
		case undecidedSince.IsZero():
			undecidedSince = time.Now()
		case time.Since(undecidedSince) > view.Timeout():
			return false, nil
		}

		// If the pause ends because the client is closed, votersView reports that in the next round.
		if c.pause(ctx, redialFirst) != nil && ctx.Err() != nil {
			return false, c.notAsked(ctx)
		}
	}
}

// checkRightToOpen returns a *RefusedError if the replicas say that the key may not act as the session's client.
// It returns nil if no such refusal arrives within the timeout. Replicas silently ignore a session that lacks the
// right, but they explicitly refuse its ReadAt calls, so the check uses ReadAt.
func (s *Session) checkRightToOpen(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	head, err := s.c.AwaitBatch(ctx, 0)
	if err == nil && head > 0 { // A cluster without batches has granted no keys.
		_, err = s.readAt(ctx, head, nil)
	}
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		return notClaimable(s.id, refused.Message)
	}
	return nil
}

// notClaimable returns the error for an id that the key may not use. reason is what the replicas said.
func notClaimable(id, reason string) error {
	text := fmt.Sprintf("cannot claim the client id %q: the key needs the query or submit right, and the id must "+
		"begin with the key's name and a slash; the replicas say: %s", id, reason)
	return &RefusedError{Reason: "UNAUTHENTICATED", Message: text}
}

// Borrow returns a temporary session for a client id, which stays open until release is called. It is meant for
// programs that act on behalf of many client ids, because sessions from [Client.Session] are never closed and
// would accumulate both in the client and in the replicas.
//
// Callers that borrow the same id at the same time share one session. All of a borrower's calls on the session
// must have ended before it calls release.
func (c *Client) Borrow(id string) (s *Session, release func(), err error) {
	if err := request.CheckClient(id); err != nil {
		return nil, nil, fmt.Errorf("pbftclient: %w", err)
	}

	// Any random session number will do, as long as all borrowers use the same one.
	s, err = c.openTemporary(id, c.spread, request.KindOperation)
	if err != nil {
		return nil, nil, err
	}
	return s, sync.OnceFunc(func() { c.closeTemporary(s) }), nil
}
