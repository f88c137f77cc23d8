package gateway

import (
	"context"
	"net"
	"sync"

	"golang.org/x/time/rate"
	"google.golang.org/grpc/peer"
)

// turns shares a rate limit fairly among callers. While the limit is exhausted, each caller may have one call waiting,
// and the waiting calls are served in order. A caller that sends calls continuously therefore delays another caller by
// only one turn. At most one second's worth of calls may wait; further calls are refused.
type turns struct {
	limiter *rate.Limiter

	mu      sync.Mutex
	waiting map[string]bool // waiting holds the callers that wait for a turn.
}

func newTurns(perSecond int) *turns {
	return &turns{limiter: rate.NewLimiter(rate.Limit(perSecond), perSecond), waiting: map[string]bool{}}
}

// take waits for the caller's turn, and reports whether it got one.
func (t *turns) take(ctx context.Context, caller string) bool {
	if t.limiter.Allow() {
		return true
	}
	t.mu.Lock()
	if t.waiting[caller] || len(t.waiting) >= t.limiter.Burst() {
		t.mu.Unlock()
		return false
	}
	t.waiting[caller] = true
	t.mu.Unlock()
	err := t.limiter.Wait(ctx)
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.waiting, caller)
	return err == nil
}

// turnOwner returns the name under which a caller takes turns: its key, or else its host. If neither is known, it
// returns the client id that the caller is asking about.
func turnOwner(ctx context.Context, client string) string {
	if key := callerOf(ctx); key != nil {
		return string(key)
	}
	if p, ok := peer.FromContext(ctx); ok {
		host, _, _ := net.SplitHostPort(p.Addr.String())
		return host
	}
	return client
}
