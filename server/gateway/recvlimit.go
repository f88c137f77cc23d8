package gateway

import (
	"log/slog"
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/pbft-go/pbft/internal/crowd"
)

// gRPC buffers received data until a call reads it, and sent data until the client reads it. Every call on every
// connection may hold one unfinished message and the data that follows it. When one of the limits below is exceeded, a
// connection of the client that holds the most is closed. Strangers have smaller limits of their own and are identified
// by their addresses, so they cannot cause a known client's connection to be closed.
const (
	// maxRecvBytes bounds the received data of all connections. The connection with the oldest
	// unread data is closed first; connections that keep sending complete messages stay open.
	maxRecvBytes = 128 << 20
	// maxUnsentBytes bounds the responses that gRPC holds for clients that do not read.
	maxUnsentBytes = 256 << 20
	// recvTimeout is how long a message may take to arrive.
	recvTimeout = time.Minute
	// smallRecvBytes is how much data a connection may leave unread indefinitely. It is too little to matter, even across
	// all connections.
	smallRecvBytes = 16 << 10
	// frameCost is the memory overhead of a DATA frame, which may hold a single byte.
	frameCost = 128
	// frameBytes is the smallest average size that a message's frames are assumed to have. They are smaller only if a
	// client splits the message in order to use up memory.
	frameBytes = 1 << 10
	// maxCalls bounds the open gRPC calls of all connections, because even an idle call takes about 30 KiB. Above the
	// limit, the connection with the most calls is closed. A call is open until its response has been written.
	maxCalls = 16384
	// maxStrangerCalls is the equivalent of maxCalls for strangers. Health watches and reflection calls count towards it.
	maxStrangerCalls = 2048
)

// A resource is a counter, with a limit, of something that gRPC holds for connections.
type resource struct {
	atomic.Int64
	most    int64
	name    string         // name describes the resource in the log.
	warning rate.Sometimes // warning keeps callers from filling the log.
}

func (r *resource) init(name string, most int64) {
	r.name, r.most, r.warning.Interval = name, most, time.Minute
}

// A pool holds the resources that a set of connections shares.
type pool struct{ bytes, unsent, calls resource }

// recvLimit tracks the buffers and calls of all gRPC connections.
type recvLimit struct {
	pool      // The embedded pool is for known clients, and for everybody if clients have no keys.
	strangers pool
	log       *slog.Logger

	mu    sync.Mutex
	conns map[*recvConn]struct{}
}

// setLimits sets the limits. Strangers may hold strangerBytes in each direction.
func (u *recvLimit) setLimits(strangerBytes int64) {
	u.bytes.init("bytes in unfinished messages of clients", maxRecvBytes)
	u.unsent.init("bytes in responses that clients have not read", maxUnsentBytes)
	u.calls.init("open calls of clients", maxCalls)
	u.strangers.bytes.init("bytes in unfinished messages of strangers", strangerBytes)
	u.strangers.unsent.init("bytes in responses that strangers have not read", strangerBytes)
	u.strangers.calls.init("open calls of strangers", maxStrangerCalls)
}

func (u *recvLimit) poolOf(owner principal) *pool {
	if owner.stranger() {
		return &u.strangers
	}
	return &u.pool
}

// claim attributes a connection to the caller of one of its calls. A connection may carry calls both with and without a
// key, so it goes back to the strangers' pool only if its owner has become a stranger.
func (s *Server) claim(c *recvConn, who principal) {
	c.mu.Lock()
	same := who.stranger() == c.owner.stranger() && who.name == c.owner.name
	if same || who.stranger() && !s.holderOf(c.owner.key).stranger() {
		c.mu.Unlock()
		return
	}
	c.count(-1)
	c.pool, c.owner = c.all.poolOf(who), who
	c.count(1)
	c.mu.Unlock()
	s.claimConn(c.Conn, who)
}

// A party is the entity that is held responsible for a connection: a known client, or the address of a stranger.
type party struct {
	name   string
	source netip.Prefix
}

// enforce closes connections in a pool until r is within its limit. For each connection, share returns how much of r
// would be freed by closing it, and its rank among the connections of the same party.
func (u *recvLimit) enforce(p *pool, r *resource, share func(*recvConn) (weight, rank int64)) {
	if r.Load() <= r.most {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for r.Load() > r.most {
		worst, ok := crowd.Choose(maps.Keys(u.conns), func(c *recvConn) (claim crowd.Claim[party]) {
			c.mu.Lock()
			defer c.mu.Unlock()
			if c.pool == p {
				claim.Weight, claim.Rank = share(c)
			}
			claim.Party.name = c.owner.name
			if c.owner.stranger() {
				claim.Party.source = c.source
			}
			return claim
		})
		if !ok {
			return
		}
		delete(u.conns, worst)
		worst.forget()
		go u.evict(worst, r)
	}
}

// evict closes a connection that has exceeded the limit of r. Its client cannot be told why, so the reason is logged.
// evict may block, because TLS sends an alert first.
func (u *recvLimit) evict(c *recvConn, r *resource) {
	c.mu.Lock()
	client := c.owner.name
	c.mu.Unlock()
	r.warning.Do(func() {
		u.log.Warn("public port: a connection was closed because a limit was exceeded (docs/security.md)",
			"what", r.name, "limit", r.most, "client", client, "addr", c.Conn.RemoteAddr().String())
	})
	_ = c.Conn.Close()
}

// enforceUnsent closes connections of a pool until its unsent bytes are within their limit.
func (u *recvLimit) enforceUnsent(p *pool) {
	if p.unsent.Load() <= p.unsent.most {
		return
	}
	u.mu.Lock()
	for c := range u.conns {
		c.settleIfIdle()
	}
	u.mu.Unlock()
	u.enforce(p, &p.unsent, func(c *recvConn) (weight, rank int64) { return int64(c.unsent), int64(c.unsent) })
}
