package keys

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/pbft-go/pbft/internal/base/evict"
)

// Throttle limits the number of concurrent TLS handshakes, so that half of the cores stay free for other work. Each
// handshake costs half a millisecond, and anyone who can reach a port can request one.
type Throttle struct {
	places  chan struct{}
	sources *sources // sources is nil if there is no limit per address.
}

// NewThrottle returns a Throttle for one port.
func NewThrottle() Throttle {
	return Throttle{places: make(chan struct{}, cores())}
}

// BySource returns a Throttle that also limits the rate of handshakes per source address. It must not be used between
// replicas, because an attacker who shares a replica's address could lock that replica out.
func (t Throttle) BySource() Throttle {
	t.sources = &sources{of: make(map[netip.Prefix]*rate.Limiter)}
	return t
}

// Config returns a copy of c that applies the limit. The copy may be used only with connections returned by Conn.
func (t Throttle) Config(c *tls.Config) *tls.Config {
	choose := c.GetConfigForClient
	c = c.Clone()
	c.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		if err := h.Conn.(*Conn).begin(h.Context()); err != nil || choose == nil {
			return nil, err
		}
		return choose(h)
	}
	return c
}

// Conn is a connection whose handshake is throttled. Once the client's first message has arrived, it waits for a slot,
// which it holds until the server starts to answer.
type Conn struct {
	net.Conn
	throttle Throttle
	holds    bool // holds is set once the connection has taken a slot, and stays set after End.
	once     sync.Once
}

// Conn wraps c so that its handshake is throttled.
func (t Throttle) Conn(c net.Conn) *Conn { return &Conn{Conn: c, throttle: t} }

func (c *Conn) begin(ctx context.Context) error {
	if s := c.throttle.sources; s != nil {
		if err := s.wait(ctx, c.RemoteAddr()); err != nil {
			return err
		}
	}
	select {
	case c.throttle.places <- struct{}{}:
		c.holds = true
		// This fails if the port has closed the connection in the meantime. Serving it anyway would let the queue grow
		// without bound, whatever the limit on connections. The port clears the deadline after the handshake.
		return c.SetWriteDeadline(time.Now().Add(2 * maxWait))
	case <-ctx.Done():
		return ctx.Err()
	}
}

// End releases the slot. It must be called after the handshake.
func (c *Conn) End() {
	if c.holds {
		c.once.Do(func() { <-c.throttle.places })
	}
}

// Write implements net.Conn.
func (c *Conn) Write(b []byte) (int, error) {
	c.End()
	return c.Conn.Write(b)
}

// sources limits the rate of TLS handshakes with one token bucket for each source address.
type sources struct {
	mu sync.Mutex
	of map[netip.Prefix]*rate.Limiter
}

const (
	perCore    = 50  // perCore is the number of handshakes per second and core that one source may start.
	atOnce     = 100 // atOnce is the number of handshakes that one source may start in a burst.
	maxSources = 4096
	maxWait    = 5 * time.Second // maxWait equals the time that a new connection has to send its first bytes.
)

// wait waits for a token. If that would take too long, it fails at once, so that
// clients that have given up do not delay others.
func (s *sources) wait(ctx context.Context, from net.Addr) error {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	source := evict.Source(from)
	if err := s.limiter(source).Wait(ctx); err != nil {
		return fmt.Errorf("too many connections from %s at once: %w", source, err)
	}
	return nil
}

func (s *sources) limiter(source netip.Prefix) *rate.Limiter {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.of[source]
	if l == nil {
		// Start afresh when the table is full. This many hosts, each within its limit, cannot be distinguished from real
		// clients anyway.
		if len(s.of) >= maxSources {
			clear(s.of)
		}
		l = rate.NewLimiter(rate.Limit(perCore*cores()), atOnce)
		s.of[source] = l
	}
	return l
}

// cores returns the number of cores that may perform handshakes.
func cores() int { return max(1, runtime.GOMAXPROCS(0)/2) }
