package transport

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/crowd"
	"github.com/pbft-go/pbft/internal/protocol"
)

const (
	// connsPerPeer is the number of accepted connections per peer, and strangerConns
	// the number of others.
	connsPerPeer  = 4
	strangerConns = 64
	// introduceTimeout is how long a connection may exist without a link.
	introduceTimeout = 10 * time.Second
	// maxIntroduction is how many bytes are read from a connection before its first link: a
	// hello on each of some streams. The flow-control windows would allow far more.
	maxIntroduction = 6 * maxHello
)

// conns tracks the connections of the peer port. Anyone who can reach the port may open
// some, but only those with a link stay open.
type conns struct {
	t     *Transport
	limit int

	mu       sync.Mutex
	open     map[string]*conn // by remote address
	arrivals int64
}

// listener limits and tracks the connections that the peer port accepts.
type listener struct {
	net.Listener
	conns *conns
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if w := l.conns.add(c); w != nil {
			limitUnsent(c)
			return w, nil
		}
		t := l.conns.t
		t.strangers.say(t.log, slog.LevelWarn, "too many connections on the peer port", "remote", c.RemoteAddr().String(), "limit", l.conns.limit)
		c.Close()
	}
}

// conn is one accepted connection.
type conn struct {
	net.Conn
	conns *conns
	timer *time.Timer // closes the connection unless it has a link
	heard int         // bytes read before it had a link; used by Read only

	// introduced stays set when the link ends: frames still in flight must not close the
	// connection before the peer has the reason.
	introduced atomic.Bool

	// Guarded by conns.mu.
	links   int  // two while one follows the other
	known   bool // it was logged, or had a link
	source  netip.Prefix
	arrival int64            // its position among all accepted connections
	member  crypto.PublicKey // the key of a member that it has proven, or nil
}

func (s *conns) init(t *Transport, replicas int) {
	s.t, s.limit, s.open = t, connsPerPeer*min(replicas, protocol.MaxReplicas)+strangerConns, make(map[string]*conn)
}

// add tracks a new connection. At the limit it closes another one that has no link, so that
// strangers cannot keep a replica out by holding all places. It returns nil if all have links.
func (s *conns) add(c net.Conn) *conn {
	w := &conn{Conn: c, conns: s, source: crowd.Source(c.RemoteAddr())}
	s.mu.Lock()
	var victim *conn
	if len(s.open) >= s.limit {
		var ok bool
		if victim, ok = crowd.Choose(maps.Values(s.open), (*conn).claim); !ok {
			s.mu.Unlock()
			return nil
		}
	}
	s.arrivals++
	w.arrival = s.arrivals
	w.timer = time.AfterFunc(introduceTimeout, w.expire)
	s.open[c.RemoteAddr().String()] = w
	s.mu.Unlock()
	if victim != nil {
		_ = victim.Close() // Nothing is left to do if that fails.
	}
	return w
}

// A holder is who answers for a connection: the member whose key it has proven, or else its address.
type holder struct {
	key    string
	source netip.Prefix
}

// claim ranks a connection for closing: the oldest first, and those of members last. The caller
// holds conns.mu.
func (c *conn) claim() crowd.Claim[holder] {
	switch {
	case c.links > 0:
		return crowd.Claim[holder]{}
	case c.member != nil:
		return crowd.Claim[holder]{Party: holder{key: string(c.member)}, Weight: 1, Rank: -c.arrival}
	}
	return crowd.Claim[holder]{Party: holder{source: c.source}, Weight: connsPerPeer + 1, Rank: -c.arrival}
}

// proved records that the connection from remote has proven the key of a member.
func (s *conns) proved(remote string, key crypto.PublicKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.open[remote]; c != nil {
		c.member = key
	}
}

// linked records that a link on the connection from remote begins, or ends.
func (s *conns) linked(remote string, yes bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.open[remote]; c != nil {
		if c.known = true; yes {
			c.links++
			c.introduced.Store(true)
		} else {
			c.links--
			c.timer.Reset(introduceTimeout)
		}
	}
}

// known records that the connection from remote was logged.
func (s *conns) known(remote string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.open[remote]; c != nil {
		c.known = true
	}
}

// expire closes a connection that had no link for too long.
func (c *conn) expire() {
	c.conns.mu.Lock()
	linked := c.links > 0
	c.conns.mu.Unlock()
	if !linked {
		_ = c.Close()
	}
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.introduced.Load() {
		return n, err
	}
	if c.heard += n; c.heard > maxIntroduction {
		return 0, errTalkative
	}
	return n, err
}

var errTalkative = fmt.Errorf("more than %d bytes without a link", maxIntroduction)

// Close implements net.Conn.
func (c *conn) Close() error {
	s, remote := c.conns, c.RemoteAddr().String()
	c.timer.Stop()
	s.mu.Lock()
	open, known := s.open[remote] == c, c.known
	if open {
		delete(s.open, remote)
	}
	s.mu.Unlock()
	if open && !known && s.t.ctx.Err() == nil {
		s.t.strangers.say(s.t.log, slog.LevelWarn, "connection on the peer port closed: no replica introduced itself", "remote", remote)
	}
	if err := c.Conn.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}
