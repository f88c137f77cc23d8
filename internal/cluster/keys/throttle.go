package keys

import (
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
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
	t.sources = &sources{of: make(map[netip.Prefix]*allowance)}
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
	charged  atomic.Bool // charged is set while the handshake counts against its source.
}

// Conn wraps c so that its handshake is throttled.
func (t Throttle) Conn(c net.Conn) *Conn { return &Conn{Conn: c, throttle: t} }

func (c *Conn) begin(ctx context.Context) error {
	if s := c.throttle.sources; s != nil {
		if err := s.wait(ctx, c.RemoteAddr()); err != nil {
			return err
		}
		c.charged.Store(true)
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

// Charged reports whether the handshake counts against the limit of its address. c may be nil.
func (c *Conn) Charged() bool { return c != nil && c.charged.Load() }

// Refund stops counting the handshake against its address, because the caller has turned out to be no stranger. Only
// the first call has an effect.
func (c *Conn) Refund() {
	if c.charged.Swap(false) {
		c.throttle.sources.refund(c.RemoteAddr())
	}
}

// Write implements net.Conn.
func (c *Conn) Write(b []byte) (int, error) {
	c.End()
	return c.Conn.Write(b)
}

// cores returns the number of cores that may perform handshakes.
func cores() int { return max(1, runtime.GOMAXPROCS(0)/2) }
