package etcdproxy

import (
	"cmp"
	"context"
	"net"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/peer"

	"github.com/pbft-go/pbft/internal/base/wait"
)

// Lanes keep large writes from delaying small ones on a slow link. Keep-alives, health checks and ordinary reads bypass
// them, but a keep-alive can still be late in two ways:
//
//   - Answers have no lanes, and each page of a large result crosses the link at least f+1 times.
//   - Concurrent requests are signed as one group, which cannot be split. If the primary holds back an expensive write,
//     which it does for up to 4 seconds, a keep-alive in the same group waits too.

const (
	// Writes of up to smallWrite bytes, those of up to mediumWrite bytes, and larger operations each have a lane.
	smallWrite  = 1 << 10
	mediumWrite = 32 << 10
	// minWindow is the number of bytes that a lane may always have in flight.
	minWindow = 64 << 10
	// maxGrowth limits the factor by which a window grows at once, because a link may let a short burst through at any
	// speed.
	maxGrowth = 1.5
	// writeOverhead is roughly what framing and signing add to a write.
	writeOverhead = 64
)

// A lane holds back operations of similar size. Bytes that have been sent cannot be overtaken, so it keeps only as many
// in flight as the uplink and the cluster deliver promptly. The others wait here, where connections take turns, and
// where maxCalls and maxDecodedBytes bound them. A lane is safe for concurrent use.
type lane struct {
	delay time.Duration // delay is how much the operations in flight should add to each other's latency.

	// A waiter first takes the turnstile of its connection, and then the one at the front. Channels serve
	// their senders in order, so a busy connection has only one waiter ahead of a quiet one.
	front chan struct{}
	room  wait.Bell // room wakes the waiter at the front.

	mu               sync.Mutex
	inFlight, window int
	turnstiles       map[net.Addr]chan struct{}
	waiters          map[net.Addr]int
	fastest          time.Duration // fastest is the shortest latency so far, or 0.
	stalled          chan struct{} // stalled is closed and replaced when an operation times out.
}

// newLane returns a lane whose operations delay each other by about maxDelay at most. It aims for half of that, because
// answers come in bursts and the window overshoots. The client would take a long silence for a loss, and send copies.
func newLane(maxDelay time.Duration) *lane {
	return &lane{
		delay:      maxDelay / 2,
		front:      make(chan struct{}, 1),
		room:       wait.NewBell(),
		turnstiles: make(map[net.Addr]chan struct{}),
		waiters:    make(map[net.Addr]int),
		stalled:    make(chan struct{}),
	}
}

// enter waits until size bytes may be sent, and returns the number of bytes that are then in flight. As in etcd, time
// spent waiting for a slow uplink does not count towards the timeout: a waiter times out only if one ahead of it does.
func (l *lane) enter(ctx context.Context, size int) (load int, err error) {
	load, stalled := l.take(size, false)
	if load > 0 {
		return load, nil
	}

	// block waits for whichever of its arguments is not nil.
	block := func(turnstile chan<- struct{}, room wait.Bell) error {
		select {
		case turnstile <- struct{}{}:
		case <-room:
		case <-stalled:
			return rpctypes.ErrGRPCTimeout
		case <-ctx.Done():
			return endedBy(ctx)
		}
		return nil
	}

	from, _ := peer.FromContext(ctx)
	connection := cmp.Or(from, new(peer.Peer)).Addr
	own := l.addWaiters(connection, 1)
	defer l.addWaiters(connection, -1)

	for _, turnstile := range []chan struct{}{own, l.front} {
		if err := block(turnstile, nil); err != nil {
			return 0, err
		}
		defer func() { <-turnstile }()
	}

	for {
		if load, _ := l.take(size, true); load > 0 {
			return load, nil
		}
		if err := block(nil, l.room); err != nil {
			return 0, err
		}
	}
}

// addWaiters changes the number of a connection's waiters, and returns their turnstile.
func (l *lane) addWaiters(connection net.Addr, n int) chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.waiters[connection] += n
	if l.waiters[connection] == 0 {
		delete(l.waiters, connection)
		delete(l.turnstiles, connection)
	} else if l.turnstiles[connection] == nil {
		l.turnstiles[connection] = make(chan struct{}, 1)
	}
	return l.turnstiles[connection]
}

// take adds size to the bytes in flight and returns the sum, or returns 0 if the caller must wait.
func (l *lane) take(size int, atFront bool) (load int, stalled <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()

	// An empty lane takes an operation of any size, since one that is larger than the window could never be sent
	// otherwise.
	fits := l.inFlight <= 0 || l.inFlight+size <= max(l.window, minWindow)
	overtakes := !atFront && len(l.front) > 0
	if overtakes || !fits {
		return 0, l.stalled
	}

	l.inFlight += size
	return l.inFlight, nil
}

// leave records the end of an operation, and adapts the window to the time in which load bytes were delivered.
func (l *lane) leave(size, load int, took time.Duration, answered, timedOut bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.inFlight -= size
	defer l.room.Ring()

	if timedOut {
		close(l.stalled)
		l.stalled = make(chan struct{})
	}
	if answered {
		l.fastest = min(cmp.Or(l.fastest, took), took)
	}

	// A slow operation resets the window even if it has failed. A quick failure says nothing about the link, and neither
	// does a quick answer under a light load.
	target := l.fastest + l.delay
	factor := min(float64(target)/float64(took+1), maxGrowth)
	fits := int(factor * float64(load))
	tooSlow := factor < 1
	if tooSlow || (answered && fits > l.window) {
		l.window = fits
	}
}
