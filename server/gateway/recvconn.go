package gateway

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

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/crowd"
)

// plainReadBuffer is the size of the read buffer of a connection without TLS, in bytes.
const plainReadBuffer = 32 << 10

// recvListener is a listener that tracks the memory that gRPC holds for each accepted connection. The connections must
// carry plain HTTP/2, so TLS must already have been terminated.
type recvListener struct {
	net.Listener
	s *Server
}

func (l *recvListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.s.track(raw), nil
}

// recvConn is a connection that counts its calls, and the bytes that gRPC buffers for them. gRPC does not report when
// it lets go of a call's data, so recvConn infers that from the frames that pass in both directions.
type recvConn struct {
	net.Conn
	all     *recvLimit
	key     crypto.PublicKey // key is the key in the client's certificate, or nil.
	tokens  tokens
	source  netip.Prefix
	timer   *time.Timer // timer calls expire. It is guarded by all.mu.
	reader  io.Reader
	in      frames      // in parses the incoming data. Only Read uses it.
	out     frames      // out parses the outgoing data. Only Write uses it.
	writing atomic.Bool // writing is set during a Write.

	mu       sync.Mutex
	owner    principal
	pool     *pool
	streams  map[uint32]*recvStream // streams holds the open calls by their HTTP/2 stream ids.
	latest   uint32                 // latest is the id of the stream that the client began last.
	discards []discard              // discards lists what gRPC may still hold for cancelled calls, oldest first.
	unsent   int                    // unsent is the sum of the streams' unsent bytes and the discards.
	held     int                    // held is the sum of the streams' unread bytes.
	since    time.Time              // since is no earlier than the arrival of the oldest unread data.
	first    int                    // first is the value that c.held had at c.since.
	taken    int                    // taken is the number of bytes that have been read after c.since.
	gone     bool
}

// track starts counting an accepted connection.
func (s *Server) track(raw net.Conn) *recvConn {
	all := &s.recvLimit
	c := &recvConn{
		Conn: raw, all: all, key: keyShown(raw), source: crowd.Source(raw.RemoteAddr()),
		reader: raw, in: frames{preface: prefaceSize}, streams: map[uint32]*recvStream{},
	}
	if s.o.Key == nil { // TLS has a buffer of its own.
		c.reader = bufio.NewReaderSize(raw, plainReadBuffer)
	}
	c.owner = s.holderOf(c.key)
	c.pool = all.poolOf(c.owner)
	all.mu.Lock()
	defer all.mu.Unlock()
	all.conns[c] = struct{}{}
	c.timer = time.AfterFunc(recvTimeout, c.expire)
	return c
}

func (c *recvConn) Read(p []byte) (int, error) {
	n, err := c.reader.Read(p)
	c.in.scan(p[:n], c.received)
	return n, err
}

func (c *recvConn) Write(p []byte) (int, error) {
	c.writing.Store(true)
	defer c.writing.Store(false)
	c.out.scan(p, c.written)
	return c.Conn.Write(p)
}

// hold counts n more unread bytes. The caller holds c.mu.
func (c *recvConn) hold(n int) {
	c.held += n
	if c.held-n <= smallRecvBytes {
		c.mark()
	}
	c.pool.bytes.Add(int64(n))
}

// release stops counting n bytes that were read or dropped. The caller holds c.mu.
func (c *recvConn) release(n int) {
	c.held -= n
	c.taken += n
	c.pool.bytes.Add(-int64(n))
	if c.taken >= c.first { // Everything that was held at c.since has been read.
		c.mark()
	}
}

// addUnsent counts n more bytes that wait to be written, or fewer if n is negative. The caller holds c.mu.
func (c *recvConn) addUnsent(n int) {
	c.unsent += n
	c.pool.unsent.Add(int64(n))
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
		c.timer.Reset(recvTimeout - time.Duration(age))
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
	c.streams, c.discards, c.held, c.unsent = nil, nil, 0, 0
}

// count adds everything that the connection holds to its pool, or subtracts it if sign is -1.
// The caller holds c.mu.
func (c *recvConn) count(sign int64) {
	c.pool.bytes.Add(sign * int64(c.held))
	c.pool.unsent.Add(sign * int64(c.unsent))
	c.pool.calls.Add(sign * int64(len(c.streams)))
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
