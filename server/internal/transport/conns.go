package transport

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/evict"
	"github.com/pbft-go/pbft/internal/net/oneport"
	"github.com/pbft-go/pbft/internal/net/tcp"
	"github.com/pbft-go/pbft/internal/protocol"
)

const (
	// The peer port keeps at most connsPerPeer connections open for each replica, plus strangerConns more.
	connsPerPeer  = 4
	strangerConns = 64
	// introduceTimeout is how long a connection may stay open without a link.
	introduceTimeout = 10 * time.Second
	// maxIntroduction is the number of bytes that may be read from a connection before its first link is established. It
	// leaves room for a hello on each of several streams. The flow-control windows alone would allow far more.
	maxIntroduction = 6 * maxHello
)

// conns tracks the connections to the peer port. Anyone who can reach the port can open a connection, but only those
// that carry a link stay open.
type conns struct {
	t     *Transport
	limit int // maximum number of open connections
	log   *oneport.RefusalLog

	mu       sync.Mutex
	open     map[string]*conn // keyed by remote address
	arrivals int64            // number of connections admitted so far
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
		if tracked := l.conns.add(c); tracked != nil {
			limitUnsent(c)
			return tracked, nil
		}

		l.conns.logFull(c, nil)
		c.Close()
	}
}

// conn is one accepted connection.
type conn struct {
	net.Conn
	conns     *conns
	timer     *time.Timer // closes the connection unless it has a link
	bytesRead int         // bytes read before the first link; only Read uses it

	// introduced is set once the connection has carried a link. It stays set when the link ends, so that frames still in
	// flight cannot get the connection closed before the peer has read why the link ended.
	introduced atomic.Bool

	// The remaining fields are guarded by conns.mu.
	links   int  // number of links; briefly two while one link replaces another
	known   bool // the connection was already logged or has had a link, so Close need not log it
	source  netip.Prefix
	arrival int64            // position in the order in which connections were accepted
	member  crypto.PublicKey // the member's key that the caller authenticated with, or nil
}

func (s *conns) init(t *Transport, replicas int) {
	s.t = t
	s.limit = connsPerPeer*min(replicas, protocol.MaxReplicas) + strangerConns
	s.log = oneport.NewRefusalLog(t.log, time.Minute)
	s.open = make(map[string]*conn)
}

// add starts tracking a new connection. If the limit has been reached, it closes a connection that has no link, so that
// strangers cannot lock a replica out by occupying every slot. It returns nil if every connection has a link.
func (s *conns) add(c net.Conn) *conn {
	tracked := &conn{Conn: tcp.Quiet(c), conns: s, source: evict.Source(c.RemoteAddr())}

	s.mu.Lock()
	var victim *conn
	var loser crypto.PublicKey
	if len(s.open) >= s.limit {
		var ok bool
		victim, ok = evict.Choose(maps.Values(s.open), (*conn).claim)
		if !ok {
			s.mu.Unlock()
			return nil
		}
		loser = victim.member
	}

	s.arrivals++
	tracked.arrival = s.arrivals
	tracked.timer = time.AfterFunc(introduceTimeout, tracked.expire)
	s.open[c.RemoteAddr().String()] = tracked
	s.mu.Unlock()

	// Close takes the lock itself.
	if victim != nil {
		s.logFull(victim, loser)
		_ = victim.Close() // Nothing more can be done if this fails.
	}
	return tracked
}

// logFull logs a connection that is closed because the port is full. member is nil unless it has proven a member's key.
func (s *conns) logFull(c net.Conn, member crypto.PublicKey) {
	full := &oneport.LimitError{What: "connections to the peer port", Most: int64(s.limit)}
	if member != nil {
		full.Client = crypto.FormatPublicKey(member)
	}
	s.log.Closed(c.RemoteAddr(), full)
}

// A party is whoever a connection is charged to: the member whose key it authenticated with, or otherwise its
// source address.
type party struct {
	key    string
	source netip.Prefix
}

// With these weights, a stranger's only connection is evicted before any of a member that has at most connsPerPeer.
const (
	memberWeight   = 1
	strangerWeight = connsPerPeer + 1
)

// claim ranks a connection for eviction. A connection with a link is never evicted, and a member's connections count
// for less than a stranger's. A party loses its oldest connection first. The caller must hold conns.mu.
func (c *conn) claim() evict.Claim[party] {
	switch {
	case c.links > 0:
		return evict.Claim[party]{}
	case c.member != nil:
		return evict.Claim[party]{Party: party{key: string(c.member)}, Weight: memberWeight, Rank: -c.arrival}
	}
	return evict.Claim[party]{Party: party{source: c.source}, Weight: strangerWeight, Rank: -c.arrival}
}

// proved records that the connection from remote has authenticated with a member's key.
func (s *conns) proved(remote string, key crypto.PublicKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.open[remote]; c != nil {
		c.member = key
	}
}

// linkBegan records that the connection from remote carries a link, which exempts it from the limits on strangers.
func (s *conns) linkBegan(remote string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.open[remote]; c != nil {
		c.known = true
		c.links++
		c.introduced.Store(true)
	}
}

// linkEnded records the end of a link on the connection from remote. The connection stays open for a while, because
// the peer reuses it for the link of a new epoch.
func (s *conns) linkEnded(remote string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.open[remote]; c != nil {
		c.known = true
		c.links--
		c.timer.Reset(introduceTimeout)
	}
}

// markKnown marks the connection from remote as accounted for, so that Close does not log it.
func (s *conns) markKnown(remote string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.open[remote]; c != nil {
		c.known = true
	}
}

// expire closes the connection unless it has a link. It runs when c.timer fires.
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

	c.bytesRead += n
	if c.bytesRead > maxIntroduction {
		return 0, errTalkative
	}
	return n, err
}

var errTalkative = fmt.Errorf("the connection sent more than %d bytes without establishing a link", maxIntroduction)

// Close implements net.Conn.
func (c *conn) Close() error {
	s := c.conns
	remote := c.RemoteAddr().String()
	c.timer.Stop()

	s.mu.Lock()
	open := s.open[remote] == c
	known := c.known
	if open {
		delete(s.open, remote)
	}
	s.mu.Unlock()

	if open && !known && s.t.ctx.Err() == nil {
		s.t.strangers.warnIfLasting(s.t.log, "connection on the peer port closed: no replica introduced itself",
			"remote", remote)
	}

	if err := c.Conn.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}
