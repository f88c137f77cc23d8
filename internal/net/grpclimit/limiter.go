// Package grpclimit bounds the memory that the callers of a gRPC server can make it hold: unfinished messages,
// responses that nobody reads, open calls, and messages that grow when they are unpacked.
//
// gRPC buffers received data until a call reads it, and sent data until the client reads it, and has no limit on either
// across connections. A [Limiter] counts both. When a limit is exceeded, it closes a connection of the owner that holds
// the most. The server must be created with [ServerOptions], serve only connections from [Limiter.Track], and pass
// every message that it receives to [Take]. A [Guard] is a simpler form for a server whose callers have no keys.
//
// gRPC does not report what it buffers, so this package parses the HTTP/2 frames a second time and infers it. That
// depends on gRPC's internal order of work, and must be checked at each upgrade of gRPC:
//   - Without a read buffer, gRPC calls the tap handle for a call's headers before it reads the next frame.
//   - It drops the data of a stream once the stream is reset or its trailers are written.
//   - It drops the queued responses of a cancelled call on the goroutine that writes to the connection, in order.
//   - It prefers a server's own decompressor to the one that is registered for the process.
package grpclimit

import (
	"log/slog"
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/internal/base/evict"
	"github.com/pbft-go/pbft/internal/net/oneport"
)

// Limits bound what a set of connections may hold together.
type Limits struct {
	// Unfinished bounds the received data that no call has read, in bytes. Every call may hold one unfinished message and
	// the data that follows it. An owner's connection with the oldest unread data is closed first; connections that keep
	// sending complete messages stay open.
	Unfinished int64
	// Unread bounds the responses that clients have not read, in bytes.
	Unread int64
	// Calls bounds the open calls. An owner's connection with the most calls is closed first. A call is open until its
	// response has been written.
	Calls int64
}

// Options configure a Limiter.
type Options struct {
	// Strangers have limits of their own, so that they cannot cause a known client's connection to be closed.
	Clients, Strangers Limits
	// Buffered says that the connections have a read buffer already, as those with TLS do.
	Buffered bool
	// Logger receives a warning when a connection is closed.
	Logger *slog.Logger
}

// An Owner is the caller that is held responsible for a connection. The zero Owner stands for all callers of a server
// that does not tell them apart.
type Owner struct {
	Name     string // Name identifies a known client.
	Stranger bool   // Stranger is set for an unknown caller, which is identified by its address.
}

// ServerOptions returns the options of a gRPC server on which the limits depend.
func ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.InTapHandle(countCall), grpc.StatsHandler(sendStats{}),
		grpc.ReadBufferSize(0),              // Conn.open relies on gRPC not reading ahead.
		grpc.RPCDecompressor(leavePacked{}), //nolint:staticcheck // its successor would affect the whole process
	}
}

// A resource is a counter, with a limit, of something that gRPC holds for connections.
type resource struct {
	atomic.Int64
	most int64
	name string // name describes the resource in the log.
}

func (r *resource) init(name string, most int64) {
	r.name = name
	r.most = most
}

// A pool holds the resources that a set of connections shares.
type pool struct{ bytes, unsent, calls resource }

func (p *pool) init(whose string, l Limits) {
	p.bytes.init("bytes in unfinished messages of "+whose, l.Unfinished)
	p.unsent.init("bytes in responses that "+whose+" have not read", l.Unread)
	p.calls.init("open calls of "+whose, l.Calls)
}

// A Limiter applies limits to the connections that it tracks. It is safe for concurrent use.
type Limiter struct {
	clients, strangers pool
	buffered           bool
	log                *oneport.RefusalLog
	created            time.Time

	mu    sync.Mutex // mu guards conns. It is locked before the mutex of any connection.
	conns map[*Conn]struct{}
}

// New returns a Limiter without connections.
func New(o Options) *Limiter {
	l := &Limiter{
		buffered: o.Buffered, log: oneport.NewRefusalLog(o.Logger, time.Minute), created: time.Now(),
		conns: map[*Conn]struct{}{},
	}
	l.clients.init("clients", o.Clients)
	l.strangers.init("strangers", o.Strangers)
	return l
}

// CloseAll closes the connections that are open now, and returns their number. It does not block.
func (l *Limiter) CloseAll() int {
	l.mu.Lock()
	defer l.mu.Unlock()

	for c := range l.conns {
		go c.Conn.Close() // This may block, because TLS sends an alert first.
	}
	return len(l.conns)
}

func (l *Limiter) poolOf(owner Owner) *pool {
	if owner.Stranger {
		return &l.strangers
	}
	return &l.clients
}

// A party is the entity that is held responsible for a connection: a known client, or the address of a stranger.
type party struct {
	name   string
	source netip.Prefix
}

// enforce closes connections in a pool until r is within its limit. For each connection, share returns how much of r
// would be freed by closing it, and its rank among the connections of the same party.
func (l *Limiter) enforce(p *pool, r *resource, share func(*Conn) (weight, rank int64)) {
	if r.Load() <= r.most {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for r.Load() > r.most {
		worst, ok := evict.Choose(maps.Keys(l.conns), func(c *Conn) (claim evict.Claim[party]) {
			c.mu.Lock()
			defer c.mu.Unlock()
			if c.pool == p {
				claim.Weight, claim.Rank = share(c)
			}
			claim.Party.name = c.owner.Name
			if c.owner.Stranger {
				claim.Party.source = c.source
			}
			return claim
		})
		if !ok {
			return
		}
		delete(l.conns, worst)
		worst.forget()
		go l.evict(worst, r)
	}
}

// evict closes a connection that has exceeded the limit of r. It may block, because TLS sends an alert first.
func (l *Limiter) evict(c *Conn, r *resource) {
	c.mu.Lock()
	client := c.owner.Name
	c.mu.Unlock()

	l.log.Closed(c.Conn.RemoteAddr(), &oneport.LimitError{What: r.name, Most: r.most, Client: client})
	_ = c.Conn.Close()
}

// enforceUnsent closes connections of a pool until its unsent bytes are within their limit.
func (l *Limiter) enforceUnsent(p *pool) {
	if p.unsent.Load() <= p.unsent.most {
		return
	}
	l.mu.Lock()
	for c := range l.conns {
		c.settleIfIdle()
	}
	l.mu.Unlock()
	l.enforce(p, &p.unsent, func(c *Conn) (weight, rank int64) { return int64(c.unsent), int64(c.unsent) })
}
