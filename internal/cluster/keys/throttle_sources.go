package keys

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/pbft-go/pbft/internal/base/evict"
	"github.com/pbft-go/pbft/internal/net/oneport"
)

const (
	perCore    = 50  // perCore is the number of handshakes per second and core that one source may start.
	atOnce     = 100 // atOnce is the number of handshakes that one source may start in a burst.
	maxSources = 4096
	maxWait    = 5 * time.Second // maxWait equals the time that a new connection has to send its first bytes.

	// A source may always queue as many handshakes as its rate allows within maxWait. Further ones can succeed only
	// through refunds, and are refused at once if maxWaiting handshakes of all sources together are waiting.
	maxWaiting = 1024
)

// sources limits the rate of TLS handshakes with one token bucket for each source address. A rate.Limiter would not do,
// because it fixes each waiter's time in advance, so that a refund could not shorten the wait.
type sources struct {
	mu      sync.Mutex
	of      map[netip.Prefix]*allowance
	waiting int
}

// An allowance is the token bucket of one source.
type allowance struct {
	first    chan struct{} // first is held by the handshake at the head of the queue.
	refunded chan struct{} // refunded wakes that handshake.

	// sources.mu guards the remaining fields.
	fullAt  time.Time // fullAt is when the bucket will have all its tokens again.
	waiting int
}

// tokenTime returns the time in which a bucket gains one token.
func tokenTime() time.Duration { return time.Second / time.Duration(perCore*cores()) }

// wait takes a token, in the order of arrival. It fails if the queue is full, or after maxWait.
func (s *sources) wait(ctx context.Context, from net.Addr) error {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()

	if a := s.join(evict.Source(from)); a != nil {
		defer s.leave(a)
		if s.awaitToken(ctx, a) {
			return nil
		}
	}
	return &oneport.LimitError{What: "TLS handshakes per second from one address", Most: int64(time.Second / tokenTime())}
}

// join adds a handshake to the queue of a source. It returns nil if there is no room.
func (s *sources) join(source netip.Prefix) *allowance {
	s.mu.Lock()
	defer s.mu.Unlock()

	a := s.of[source]
	if a == nil {
		// Start afresh when the table is full. This many hosts, each within its limit, cannot be distinguished from real
		// clients anyway.
		if len(s.of) >= maxSources {
			clear(s.of)
		}
		a = &allowance{first: make(chan struct{}, 1), refunded: make(chan struct{}, 1)}
		s.of[source] = a
	}

	if a.waiting >= int(maxWait/tokenTime()) && s.waiting >= maxWaiting {
		return nil
	}
	a.waiting++
	s.waiting++
	return a
}

func (s *sources) leave(a *allowance) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a.waiting--
	s.waiting--
}

// awaitToken reports whether it has taken a token before ctx has ended.
func (s *sources) awaitToken(ctx context.Context, a *allowance) bool {
	select {
	case a.first <- struct{}{}:
		defer func() { <-a.first }()
	case <-ctx.Done():
		return false
	}

	for ctx.Err() == nil {
		delay := s.take(a)
		if delay == 0 {
			return true
		}

		select {
		case <-time.After(delay):
		case <-a.refunded:
		case <-ctx.Done():
		}
	}
	return false
}

// take takes a token and returns 0, or returns the time until there is one.
func (s *sources) take(a *allowance) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()

	now := time.Now()
	each := tokenTime()
	debt := max(a.fullAt.Sub(now), 0) + each
	if debt > atOnce*each {
		return debt - atOnce*each
	}
	a.fullAt = now.Add(debt)
	return 0
}

// refund returns a token to a source.
func (s *sources) refund(to net.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()

	a := s.of[evict.Source(to)]
	if a == nil {
		return
	}
	a.fullAt = a.fullAt.Add(-tokenTime())
	select {
	case a.refunded <- struct{}{}:
	default:
	}
}
