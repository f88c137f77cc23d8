package api

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file lets a follower tell a quiet feed from a dead one: the first has heartbeats, and the second ends.

// outagePatience is how long an idle feed stays open at a server that is not ready. It lets followers sit out a restart
// of the other replicas, or a change of the members.
const outagePatience = 10 * time.Second

// An outflow is a streamed response: a feed, a mirror or the history of a key.
type outflow struct {
	right request.Rights // right holds the rights, any one of which the caller must keep.

	// finite is set if the stream ends by itself. Its HTTP status then waits for the first message, so that an export
	// which gets nothing fails visibly.
	finite bool

	// produce hands each message to pass, until that fails or ctx ends. It returns the cause.
	produce func(ctx context.Context, pass passer) error

	// heartbeat is the interval between calls of beat, or 0. Heartbeats are sent only on request, because a released Go
	// client rejects a page that covers nothing, and a script may take every line for an entry.
	heartbeat time.Duration
	beat      func() error
}

// A passer calls send, which sends a message of about the given size. Calls of send and of beat never overlap.
type passer func(size int, send func() error) error

// A follower merges a stream's messages with heartbeats, and knows how long it has been waiting for a message.
type follower struct {
	outflow
	send passer

	mu        sync.Mutex                // mu is held during send.
	idleSince atomic.Pointer[time.Time] // idleSince is nil unless the follower is waiting for the backend.
}

// run sends the stream until that fails or ctx ends.
func (f *follower) run(ctx context.Context) error {
	var heartbeats sync.WaitGroup
	defer heartbeats.Wait()
	ctx, end := context.WithCancelCause(ctx)

	f.idleSince.Store(new(time.Now()))
	if f.heartbeat > 0 {
		heartbeats.Go(func() { end(f.sendHeartbeats(ctx)) })
	}

	end(f.produce(ctx, f.pass))
	return context.Cause(ctx)
}

func (f *follower) pass(size int, send func() error) error {
	f.idleSince.Store(nil)
	f.mu.Lock()
	defer f.mu.Unlock()

	if err := f.send(size, send); err != nil {
		return err
	}

	f.idleSince.Store(new(time.Now()))
	return nil
}

// sendHeartbeats does not pause while pages flow, because a filter may leave nothing of them.
func (f *follower) sendHeartbeats(ctx context.Context) error {
	for wait.Sleep(ctx, f.heartbeat) {
		f.mu.Lock()
		err := f.send(0, f.beat)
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

	return Later(codes.Unavailable, time.Second, "this server has not been ready for %v, so its feed may be out of "+
		"date; follow again from the last position, at another server if you have one: %v",
		time.Since(o.since).Round(time.Second), o.reason)
}
