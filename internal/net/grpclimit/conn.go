package grpclimit

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/pbft-go/pbft/internal/base/evict"
)

const (
	// arrivalTimeout is how long a message may take to arrive.
	arrivalTimeout = time.Minute
	// smallBytes is how much data a connection may leave unread indefinitely. It is too little to matter, even across all
	// connections.
	smallBytes = 16 << 10
	// readBuffer is the size of the read buffer for a connection that has none, in bytes.
	readBuffer = 32 << 10
)

// A Conn is a connection that counts its calls, and the bytes that gRPC buffers for them. gRPC does not report when it
// lets go of a call's data, so Conn infers that from the frames that pass in both directions.
type Conn struct {
	net.Conn // Conn is the connection that was passed to Track.

	all     *Limiter
	source  netip.Prefix
	timer   *time.Timer // timer calls expire. It is guarded by all.mu.
	reader  io.Reader
	in      frames      // in parses the incoming data. Only Read uses it.
	out     frames      // out parses the outgoing data. Only Write uses it.
	writing atomic.Bool // writing is set during a Write.

	mu       sync.Mutex
	owner    Owner
	pool     *pool
	streams  map[uint32]*stream // streams holds the open calls by their HTTP/2 stream ids.
	latest   uint32             // latest is the id of the stream that the client began last.
	discards []discard          // discards lists what gRPC may still hold for cancelled calls, oldest first.
	unsent   int                // unsent is the sum of the streams' unsent bytes and the discards.
	held     int                // held is the sum of the streams' unread bytes.
	since    time.Time          // since is no earlier than the arrival of the oldest unread data.
	first    int                // first is the value that c.held had at c.since.
	taken    int                // taken is the number of bytes that have been read after c.since.
	gone     bool
}

// Track starts counting an accepted connection, and returns the connection to hand to the gRPC server. raw must carry
// plain HTTP/2, so TLS must already have been terminated.
func (l *Limiter) Track(raw net.Conn, owner Owner) *Conn {
	c := &Conn{
		Conn: raw, all: l, source: evict.Source(raw.RemoteAddr()), reader: raw, in: frames{preface: prefaceSize},
		owner: owner, pool: l.poolOf(owner), streams: map[uint32]*stream{},
	}
	if !l.buffered {
		c.reader = bufio.NewReaderSize(raw, readBuffer)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns[c] = struct{}{}
	c.timer = time.AfterFunc(arrivalTimeout, c.expire)
	return c
}

// SetOwner attributes the connection, and everything that it holds, to another owner.
func (c *Conn) SetOwner(owner Owner) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.count(-1)
	c.pool = c.all.poolOf(owner)
	c.owner = owner
	c.count(1)
}

// Read implements net.Conn.
func (c *Conn) Read(p []byte) (int, error) {
	n, err := c.reader.Read(p)
	c.in.scan(p[:n], c.received)
	return n, err
}

// Write implements net.Conn.
func (c *Conn) Write(p []byte) (int, error) {
	c.writing.Store(true)
	defer c.writing.Store(false)
	c.out.scan(p, c.written)
	return c.Conn.Write(p)
}

// hold counts n more unread bytes. The caller holds c.mu.
func (c *Conn) hold(n int) {
	c.held += n
	if c.held-n <= smallBytes {
		c.mark()
	}
	c.pool.bytes.Add(int64(n))
}

// release stops counting n bytes that were read or dropped. The caller holds c.mu.
func (c *Conn) release(n int) {
	c.held -= n
	c.taken += n
	c.pool.bytes.Add(-int64(n))
	if c.taken >= c.first { // Everything that was held at c.since has been read.
		c.mark()
	}
}

// addUnsent counts n more bytes that wait to be written, or fewer if n is negative. The caller holds c.mu.
func (c *Conn) addUnsent(n int) {
	c.unsent += n
	c.pool.unsent.Add(int64(n))
}

func (c *Conn) mark() {
	c.since = time.Now()
	c.first = c.held
	c.taken = 0
}

// age returns the age of the unread data, or 0 if at most smallBytes are unread. The caller holds c.mu.
func (c *Conn) age() time.Duration {
	if c.held <= smallBytes {
		return 0
	}
	return time.Since(c.since)
}

// expire closes the connection if its unread data is older than arrivalTimeout.
func (c *Conn) expire() {
	c.mu.Lock()
	age := c.age()
	c.mu.Unlock()
	if age >= arrivalTimeout {
		_ = c.Close()
		return
	}
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	if _, open := c.all.conns[c]; open {
		c.timer.Reset(arrivalTimeout - age)
	}
}

// Close implements net.Conn.
func (c *Conn) Close() error {
	c.all.mu.Lock()
	delete(c.all.conns, c)
	c.timer.Stop()
	c.all.mu.Unlock()
	c.forget()
	return c.Conn.Close()
}

// forget stops counting a connection that is being closed.
func (c *Conn) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.count(-1)
	c.gone = true
	c.streams = nil
	c.discards = nil
	c.held = 0
	c.unsent = 0
}

// count adds everything that the connection holds to its pool, or subtracts it if sign is -1.
// The caller holds c.mu.
func (c *Conn) count(sign int64) {
	c.pool.bytes.Add(sign * int64(c.held))
	c.pool.unsent.Add(sign * int64(c.unsent))
	c.pool.calls.Add(sign * int64(len(c.streams)))
}

// RemoteAddr implements net.Conn. The address refers back to c, which is how ConnOf finds the connection.
func (c *Conn) RemoteAddr() net.Addr { return connAddr{Addr: c.Conn.RemoteAddr(), conn: c} }

type connAddr struct {
	net.Addr
	conn *Conn
}

// ConnOf returns the connection of a gRPC call, or nil if ctx does not belong to a call on a tracked connection.
func ConnOf(ctx context.Context) *Conn {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil
	}
	addr, _ := p.Addr.(connAddr)
	return addr.conn
}
