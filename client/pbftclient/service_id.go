package pbftclient

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Each process of a service claims a client id, and a restarted one gets the same id again. The processes leave about
// half of their name's ids to other callers. The remaining ones share the id that is the name itself, which needs no
// quota, but costs them a query for each number.

const (
	// serviceSuffix follows the name in a claimed id, and is itself followed by a number.
	serviceSuffix = "/go-"
	// sharers is the number of processes that can share an id at full load without closing each other's numbers.
	sharers = 4
	// sharingTime is how long a process shares the name's id before it looks for one of its own again.
	sharingTime = time.Minute
)

// A service finds the client id for the writes of a client with Options.Service. The client's mutex guards it.
type service struct {
	c       *Client
	current *tenure // current is nil while the service has no id.
	search  *search // search is nil unless the service is looking for an id.
}

// A tenure is the time for which a service writes under one client id.
type tenure struct {
	*Session
	places chan struct{} // places limits the requests in flight under a shared id. It is nil for a claimed one.
	review int64         // review is when a shared id should be exchanged for a claimed one.
}

// A search is one attempt to find an id, whose outcome all waiting callers share.
type search struct {
	done chan struct{}
	err  error // err is set before done is closed.
}

func (t *tenure) isClaimed() bool { return t.places == nil }

// hold returns the current tenure, and first waits for one if there is none. The caller must release it.
func (v *service) hold(ctx context.Context) (*tenure, error) {
	c := v.c
	c.mu.Lock()
	for v.current == nil {
		if c.closed {
			c.mu.Unlock()
			return nil, errUnsent
		}
		if ctx.Err() != nil {
			c.mu.Unlock()
			return nil, c.notAsked(ctx)
		}

		s := v.beginSearch()
		c.awaitClosed(ctx, s.done)
		if s.err != nil {
			c.mu.Unlock()
			return nil, s.err
		}
	}
	defer c.mu.Unlock()

	t := v.current
	if t.isClaimed() {
		t.users++
	} else if now := c.now(); now > t.review && !c.closed {
		t.review = now + int64(sharingTime)
		v.beginSearch()
	}
	return t, nil
}

// release ends a caller's use of a tenure. A claimed id stays claimed until its last call has ended.
func (t *tenure) release() {
	if t.isClaimed() {
		t.c.closeTemporary(t.Session)
	}
}

// giveUp makes the next caller look for another id. Another process may have claimed this one while the client was cut
// off from the cluster, or have taken the last id of the quota.
func (v *service) giveUp(t *tenure, reason error) {
	v.c.mu.Lock()
	isFirst := v.current == t // Many calls may fail at once.
	if isFirst {
		v.current = nil
	}
	v.c.mu.Unlock()

	if isFirst {
		v.c.log.Info("looking for another client id", "client", t.id, "reason", reason)
		v.c.unclaim(t.Session)
	}
}

// beginSearch returns the search in progress, and starts one if there is none. It has a goroutine of its own, because
// it serves all callers, and may take longer than any of them waits. The client's mutex must be held.
func (v *service) beginSearch() *search {
	if v.search != nil {
		return v.search
	}

	s := &search{done: make(chan struct{})}
	v.search = s
	v.c.wg.Go(func() {
		found, err := v.find(v.c.ctx)

		v.c.mu.Lock()
		defer v.c.mu.Unlock()
		if err == nil && (v.current == nil || found.isClaimed()) {
			v.current = found
		}
		if !v.c.closed { // Callers would otherwise see a cancellation instead of ErrClosed.
			s.err = err
		}
		v.search = nil
		close(s.done)
	})
	return s
}

// find claims an id or, if the name can spare none, shares its own.
func (v *service) find(ctx context.Context) (*tenure, error) {
	c := v.c
	if s := v.claim(ctx); s != nil {
		return &tenure{Session: s}, nil
	}

	// If the key is to blame, this says so in terms of its name.
	if _, err := c.survey(ctx, c.first.id, unreserved); err != nil {
		return nil, err
	}
	if err := c.awaitSettled(ctx); err != nil {
		return nil, err
	}

	c.log.Info("sharing the name's client id, which is slower, because the name can spare no other", "client", c.first.id)

	// Every voter offers a number of its own, so each reservation uses up that many.
	c.mu.Lock()
	defer c.mu.Unlock()
	span := max(c.limits.window/uint64(sharers*c.voters.Len()), 1)
	return &tenure{Session: c.first, places: make(chan struct{}, span), review: c.now() + int64(sharingTime)}, nil
}

// claim returns a session whose id the service may use, or nil. A name may also be too long for such an id.
func (v *service) claim(ctx context.Context) *Session {
	c := v.c
	shared := c.o.shared()
	prefix := c.first.id + cmp.Or(shared.IDSuffix, serviceSuffix)
	s, release, err := c.Claim(ctx, prefix)
	if err != nil {
		return nil
	}

	// The quota must be checked in advance. A request that was refused for it could not be sent again under another id,
	// because a faulty replica might keep it until the quota has room.
	found, err := c.survey(ctx, s.id, unreserved)
	rank, _ := strconv.ParseUint(strings.TrimPrefix(s.id, prefix), 10, 64) // Claim has appended this number.
	affordable := err == nil && (found.next > 0 || v.canSpare(ctx, prefix, rank, found.spareIDs))
	if !affordable || (shared.MaxIDs > 0 && rank >= shared.MaxIDs) || c.awaitSettled(ctx) != nil {
		release()
		return nil
	}

	s.begun.Do(func() {
		s.succeed(found.next)
		close(s.first)
	})
	return s
}

// canSpare reports whether a name keeps as many ids free as the service has, once that uses the id of the given rank.
// Processes that start together hold the lower ranks, and may be about to use them for the first time too.
func (v *service) canSpare(ctx context.Context, prefix string, rank, spare uint64) bool {
	needed := rank + 1
	for lower := range rank {
		switch found, err := v.c.survey(ctx, prefix+strconv.FormatUint(lower, 10), unreserved); {
		case err != nil:
			return false
		case found.spareIDs < spare: // An id that was counted as unused may be in use now.
			return v.canSpare(ctx, prefix, rank, found.spareIDs)
		case found.next == 0:
			needed++
		}
	}
	return spare > needed
}

// succeed chooses the first number under a claimed id, given the id's next one.
func (s *Session) succeed(next uint64) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()

	// A predecessor may have crashed with requests in flight. A longer step would close their numbers. Number 0 is
	// avoided, because protobuf's JSON leaves it out of a response.
	s.next = next + s.c.limits.window/4
	if next == 0 {
		s.next = max(request.FirstNumber(request.ToStore, s.c.o.Signer != nil), 1)
	}
}
