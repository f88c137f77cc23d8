package membership

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/resolver/manual"

	"github.com/pbft-go/pbft/internal/net/tcp"
)

// A Pool lets the parts of a program share their connections to the replicas, because each new connection costs
// two round trips. All Dialers that use a Pool must have the same key. A Pool is safe for concurrent use, and
// its zero value is ready to use.
type Pool struct {
	// Intercept, if it is not nil, returns an interceptor for the streams to a replica, whichever Dialer connects to it.
	// It must be set before the Pool is used.
	Intercept func(replica int) grpc.StreamClientInterceptor

	mu       sync.Mutex
	channels []*channel
}

// A channel is the gRPC connection behind one or more Links.
type channel struct {
	conn      *grpc.ClientConn
	resolver  *manual.Resolver
	handshake atomic.Int64 // handshake is the duration of the last TLS handshake, in nanoseconds.
	hop       atomic.Int64 // hop is the kernel's round-trip estimate for the last connection, in nanoseconds.
	reached   atomic.Value // reached is the address of the last handshake that succeeded, without its zone.
	meter     tcp.SilenceMeter
	watchdog  watchdog
	addrs     atomic.Pointer[[]string] // addrs holds the addresses that the resolver was last given.

	// The other fields are guarded by the pool's mutex.
	to    Endpoint
	links int // links is the number of open Links that share the channel.

	// redirected is set if the addresses were replaced while the channel was not connected. gRPC then keeps failing
	// calls with the old addresses' error until it has connected to a new one.
	redirected bool
}

// link returns a link to an endpoint. It calls dial unless it can share a channel.
func (p *Pool) link(e Endpoint, dial func() (*channel, error)) (*Link, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.IndexFunc(p.channels, func(ch *channel) bool { return ch.reaches(e) })
	if i < 0 {
		ch, err := dial()
		if err != nil {
			return nil, err
		}
		ch.to = e
		i = len(p.channels)
		p.channels = append(p.channels, ch)
	}
	ch := p.channels[i]
	ch.links++
	return &Link{ClientConn: ch.conn, pool: p, channel: ch}, nil
}

// reaches reports whether the channel leads to an endpoint. Once the replica has proved that it holds its key,
// the address no longer matters.
func (ch *channel) reaches(e Endpoint) bool {
	if ch.to.Index != e.Index || ch.to.Key != e.Key {
		return false
	}
	ready := ch.conn.GetState() == connectivity.Ready
	return (slices.Equal(ch.to.Addrs, e.Addrs) && (ready || !ch.redirected)) || (e.Key != "" && ready)
}

// release drops one link's reference to a channel, and closes the channel if that was the last one.
func (p *Pool) release(ch *channel) error {
	p.mu.Lock()
	ch.links--
	last := ch.links == 0
	if last {
		p.channels = slices.DeleteFunc(p.channels, func(other *channel) bool { return other == ch })
	}
	p.mu.Unlock()
	if !last {
		return nil
	}
	return ch.close()
}

func (ch *channel) close() error {
	ch.watchdog.stop()
	return ch.conn.Close()
}

// RoundTrip returns the median of the links' round trips, or 0 if none is known.
func (p *Pool) RoundTrip() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	var known []int64
	for _, ch := range p.channels {
		if took := ch.handshake.Load(); took > 0 {
			known = append(known, took)
		}
	}
	if len(known) == 0 {
		return 0
	}
	slices.Sort(known)
	return time.Duration(known[len(known)/2])
}
