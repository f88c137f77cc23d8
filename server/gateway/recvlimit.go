package gateway

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/tap"

	"github.com/pbft-go/pbft/crypto"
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
	// recvTimeout is how long a message may take to arrive. It is checked periodically, so it can be exceeded.
	recvTimeout = time.Minute
	// smallRecvBytes is how much data a connection may leave unread indefinitely. It is too little to matter, even across
	// all connections. The unread data of a call that ended early stays counted until its connection has no open calls.
	smallRecvBytes = 16 << 10
	// frameCost is the memory overhead of a DATA frame, which may hold a single byte.
	frameCost = 128
	// frameBytes is the smallest average size that a message's frames are assumed to have. They are smaller only if a
	// client splits the message in order to use up memory.
	frameBytes = 1 << 10
	// maxCalls bounds the open gRPC calls of all connections, because even an idle call takes about 30 KiB. Above the
	// limit, the connection with the most calls is closed.
	maxCalls = 16384
	// maxStrangerCalls is maxCalls for strangers. It includes health watches and reflection.
	maxStrangerCalls = 2048
	// endedCallCost is the memory that gRPC may hold for a call that has ended, but whose response
	// the client has not read. Most of it is the request's headers.
	endedCallCost = 16 << 10
)

// A resource is a counter, with a limit, of something that gRPC holds for connections.
type resource struct {
	atomic.Int64
	most int64
}

// A pool holds the resources that a set of connections shares.
type pool struct{ bytes, unsent, calls resource }

// recvLimit tracks the buffers and calls of all gRPC connections.
type recvLimit struct {
	pool      // The embedded pool is for known clients, and for everybody if clients have no keys.
	strangers pool

	mu    sync.Mutex
	conns map[*recvConn]struct{}
}

// setLimits sets the limits. Strangers may hold strangerBytes in each direction.
func (u *recvLimit) setLimits(strangerBytes int64) {
	u.bytes.most, u.unsent.most, u.calls.most = maxRecvBytes, maxUnsentBytes, maxCalls
	p := &u.strangers
	p.bytes.most, p.unsent.most, p.calls.most = strangerBytes, strangerBytes, maxStrangerCalls
}

// recvListener is a listener that tracks the unread data of its connections. They must carry plain HTTP/2, so TLS must
// already have been terminated.
type recvListener struct {
	net.Listener
	s *Server
}

func (l *recvListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	all := &l.s.recvLimit
	c := &recvConn{
		Conn: raw, all: all, key: keyShown(raw), source: crowd.Source(raw.RemoteAddr()),
		frames: frames{skip: prefaceSize},
	}
	c.owner = l.s.holderOf(c.key)
	c.pool = all.poolOf(c.owner)
	all.mu.Lock()
	defer all.mu.Unlock()
	all.conns[c] = struct{}{}
	c.timer = time.AfterFunc(recvTimeout, c.expire)
	return c, nil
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

// A party is who is held responsible for a connection: a known client, or the address of a stranger.
type party struct {
	name   string
	source netip.Prefix
}

// enforce closes connections of a pool until r is within its limit. share returns how much of r
// closing a connection would free, and its rank among the connections of its party.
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
			if claim.Party.name = c.owner.name; c.owner.stranger() {
				claim.Party.source = c.source
			}
			return claim
		})
		if !ok {
			return
		}
		delete(u.conns, worst)
		worst.forget()
		go worst.Conn.Close() // TLS sends an alert first, which blocks if the client does not read.
	}
}

// recvConn is a connection that counts its calls, and the bytes that gRPC buffers for them.
type recvConn struct {
	net.Conn
	all    *recvLimit
	key    crypto.PublicKey // key is the key in the client's certificate, or nil.
	tokens tokens
	source netip.Prefix
	timer  *time.Timer // timer calls expire. It is guarded by all.mu.
	frames frames      // frames parses the incoming data. Only Read uses it.
	sent   frames      // sent parses the outgoing data. Only Write uses it.

	mu    sync.Mutex
	owner principal
	pool  *pool
	// unsent is the size of the messages that were queued, less the data that was written, in bytes. It is briefly
	// negative if a message is written before it is counted.
	unsent int
	// ended adds up endedCallCost for each call of a stranger that ended while unsent was positive.
	ended int
	held  int       // held is the number of unread bytes, plus frameCost for each frame.
	data  int       // data is the number of unread DATA frames.
	since time.Time // since is when the oldest unread data arrived, or a later time.
	first int       // first is the value that held had at the time since.
	taken int       // taken is how much of held has been read since then.
	calls int       // calls is the number of open calls.
	gone  bool
}

func (c *recvConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if data, size := c.frames.find(p[:n]); data > 0 {
		c.hold(data, size+data*frameCost)
	}
	return n, err
}

func (c *recvConn) Write(p []byte) (int, error) {
	if _, size := c.sent.find(p); size > 0 {
		c.addUnsent(-size)
	}
	return c.Conn.Write(p)
}

// addUnsent counts n more bytes that wait to be written, or fewer if n is negative.
func (c *recvConn) addUnsent(n int) {
	c.mu.Lock()
	if c.gone {
		c.mu.Unlock()
		return
	}
	p, freed := c.pool, 0
	c.unsent += n
	if c.unsent <= 0 {
		freed, c.ended = c.ended, 0
	}
	p.unsent.Add(int64(n - freed))
	c.mu.Unlock()
	if n > 0 {
		c.all.enforce(p, &p.unsent, func(c *recvConn) (weight, rank int64) {
			return int64(c.unsent + c.ended), int64(c.unsent + c.ended)
		})
	}
}

func (c *recvConn) hold(data, n int) {
	c.mu.Lock()
	if c.gone {
		c.mu.Unlock()
		return
	}
	c.held += n
	c.data += data
	if c.held-n <= smallRecvBytes {
		c.mark()
	}
	p := c.pool
	p.bytes.Add(int64(n))
	c.mu.Unlock()
	c.all.enforce(p, &p.bytes, func(c *recvConn) (weight, rank int64) {
		if age := c.age(); age > 0 {
			return int64(c.held), age
		}
		return 0, 0
	})
}

// messageTaken records that a call has read a message of size bytes.
func (c *recvConn) messageTaken(size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	data := min(c.data, 2+size/frameBytes)
	size = min(size+messagePrefix+data*frameCost, c.held)
	c.taken += size
	c.release(data, size)
	if c.taken >= c.first { // Everything that was held at c.since has been read.
		c.mark()
	}
}

func (c *recvConn) release(data, n int) {
	c.data -= data
	c.held -= n
	c.pool.bytes.Add(-int64(n))
}

func (c *recvConn) mark() { c.since, c.first, c.taken = time.Now(), c.held, 0 }

// age returns the age of the unread data in nanoseconds, or 0 if at most smallRecvBytes are unread. The caller holds
// c.mu.
func (c *recvConn) age() int64 {
	if c.held <= smallRecvBytes {
		return 0
	}
	return max(int64(time.Since(c.since)), 1)
}

// expire closes the connection if its unread data is older than recvTimeout.
func (c *recvConn) expire() {
	c.mu.Lock()
	age := c.age()
	c.mu.Unlock()
	if age >= int64(recvTimeout) {
		_ = c.Close()
		return
	}
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	if _, open := c.all.conns[c]; open {
		c.timer.Reset(recvTimeout)
	}
}

func (c *recvConn) Close() error {
	c.all.mu.Lock()
	delete(c.all.conns, c)
	c.timer.Stop()
	c.all.mu.Unlock()
	c.forget()
	return c.Conn.Close()
}

// forget stops counting a connection that is being closed.
func (c *recvConn) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.count(-1)
	c.gone = true
	c.held, c.data, c.unsent, c.ended, c.calls = 0, 0, 0, 0, 0
}

// count adds everything that the connection holds to its pool, or subtracts it if sign is -1.
// The caller holds c.mu.
func (c *recvConn) count(sign int64) {
	c.pool.bytes.Add(sign * int64(c.held))
	c.pool.unsent.Add(sign * int64(c.unsent+c.ended))
	c.pool.calls.Add(sign * int64(c.calls))
}

// RemoteAddr implements net.Conn. The address refers back to c, which is how connOf finds the connection.
func (c *recvConn) RemoteAddr() net.Addr { return recvAddr{c.Conn.RemoteAddr(), c} }

type recvAddr struct {
	net.Addr
	conn *recvConn
}

// connOf returns the connection of a gRPC call.
func connOf(ctx context.Context) *recvConn {
	p, _ := peer.FromContext(ctx)
	return p.Addr.(recvAddr).conn
}

// countCall counts a call until it ends.
func countCall(ctx context.Context, _ *tap.Info) (context.Context, error) {
	c := connOf(ctx)
	c.mu.Lock()
	if c.gone {
		c.mu.Unlock()
		return ctx, nil
	}
	p := c.pool
	c.calls++
	p.calls.Add(1)
	c.mu.Unlock()
	context.AfterFunc(ctx, c.callEnded)
	c.all.enforce(p, &p.calls, func(c *recvConn) (int64, int64) { return int64(c.calls), int64(c.calls) })
	return ctx, nil
}

func (c *recvConn) callEnded() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.gone {
		return
	}
	c.pool.calls.Add(-1)
	if c.unsent > 0 && c.owner.stranger() {
		c.ended += endedCallCost
		c.pool.unsent.Add(endedCallCost)
	}
	if c.calls--; c.calls == 0 {
		c.release(c.data, c.held) // No call is left to read the data.
	}
}

// sendStats is a stats.Handler that adds each message that a call queues to the unsent bytes of its connection.
type sendStats struct{}

func (sendStats) HandleRPC(ctx context.Context, s stats.RPCStats) {
	if out, ok := s.(*stats.OutPayload); ok {
		connOf(ctx).addUnsent(out.WireLength)
	}
}

func (sendStats) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (sendStats) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (sendStats) HandleConn(context.Context, stats.ConnStats)                       {}
