package gateway

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/replica/backend"
)

// This file lets a follower tell a quiet feed from a dead one: the first has heartbeats, and the second ends.

// outagePatience is how long an idle feed stays open at a server that is not ready. It lets followers sit out a restart
// of the other replicas, or a change of the members.
const outagePatience = 10 * time.Second

// A feedQuery is what a follower has asked for.
type feedQuery struct {
	kind feed.Kind
	from feed.Position

	// heartbeat is the interval between heartbeats, or 0. They are sent only on request, because a released Go client
	// rejects a page that covers nothing, and a script may take every line for an entry.
	heartbeat time.Duration
}

// isHeartbeat reports whether a page covers no position, which is never true of a backend's pages.
func isHeartbeat(p *feed.Page) bool { return p.From == p.Next }

// A follower merges a backend's pages with heartbeats, and knows how long it has been waiting for a page.
type follower struct {
	feedQuery
	send func(*feed.Page) error

	mu   sync.Mutex    // mu is held during send, so that a heartbeat never names a position ahead of what was sent.
	next feed.Position // next is the first position that has not been sent.

	idleSince atomic.Pointer[time.Time] // idleSince is nil unless the follower is waiting for the backend.
}

// run sends the feed until that fails or ctx ends.
func (f *follower) run(ctx context.Context, source backend.Feed) error {
	var heartbeats sync.WaitGroup
	defer heartbeats.Wait()
	ctx, end := context.WithCancelCause(ctx)

	f.next = f.from
	f.idleSince.Store(new(time.Now()))
	if f.heartbeat > 0 {
		heartbeats.Go(func() { end(f.sendHeartbeats(ctx)) })
	}

	err := source.Follow(ctx, f.kind, f.from, f.sendPage)
	end(err)
	return context.Cause(ctx)
}

func (f *follower) sendPage(p *feed.Page) error {
	f.idleSince.Store(nil)
	f.mu.Lock()
	defer f.mu.Unlock()

	if err := f.send(p); err != nil {
		return err
	}

	f.next = p.Next
	f.idleSince.Store(new(time.Now()))
	return nil
}

// sendHeartbeats does not pause while pages flow, because a filter may leave nothing of them.
func (f *follower) sendHeartbeats(ctx context.Context) error {
	for wait.Sleep(ctx, f.heartbeat) {
		f.mu.Lock()
		err := f.send(&feed.Page{From: f.next, Next: f.next})
		f.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// checkOutage returns an error if the feed's silence may be hiding entries. A feed that is making progress continues,
// so that the history can be read even from a replica that has no quorum.
func (f *follower) checkOutage(o *outage) error {
	idle := f.idleSince.Load()
	if o == nil || idle == nil || min(time.Since(o.since), time.Since(*idle)) < outagePatience {
		return nil
	}

	return later(codes.Unavailable, time.Second, "this server has not been ready for %v, so its feed may be out of "+
		"date; follow again from the last position, at another server if you have one: %v",
		time.Since(o.since).Round(time.Second), o.reason)
}
