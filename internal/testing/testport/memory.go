package testport

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// latency is the one-way delay of in-memory connections, unless Shape sets another. Without it, a client that sends its
// next request as soon as it has an answer would never let the fake clock advance.
const latency = time.Millisecond

func loopback(port int) net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port} }

// listener is an in-memory net.Listener.
type listener struct {
	port int

	mu      sync.Mutex
	changed sync.Cond
	backlog []*conn
	clients int // clients counts the connections, so that each gets a distinct address.
	closed  bool
}

func newListener(port int) *listener {
	l := &listener{port: port}
	l.changed.L = &l.mu
	return l
}

// connect returns the client's end of a new connection, or nil if the listener is closed.
func (l *listener) connect(via *path) net.Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil
	}
	l.clients++
	client := loopback(lastMemoryPort + l.clients)
	server := loopback(l.port)
	up, down := via.open()
	l.backlog = append(l.backlog, &conn{in: up, out: down, local: server, remote: client})
	l.changed.Broadcast()
	return &conn{in: down, out: up, local: client, remote: server}
}

func (l *listener) Accept() (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.backlog) == 0 && !l.closed {
		l.changed.Wait()
	}
	if l.closed {
		return nil, net.ErrClosed
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

func (l *listener) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.backlog {
		_ = c.Close()
	}
	l.backlog = nil
	l.closed = true
	l.changed.Broadcast()
	return nil
}

func (l *listener) isClosed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closed
}

func (l *listener) Addr() net.Addr { return loopback(l.port) }

// pipe is one direction of a connection. Its queue has no bound, because a writer that waited
// while holding a mutex could stop the fake clock. The flow control of gRPC still applies.
type pipe struct {
	path *path
	lane *lane
	born int64 // born is the value of path.restarts when the connection was opened.

	mu          sync.Mutex
	changed     sync.Cond
	queue       []segment
	deadline    time.Time // The reader gives up at this time, unless it is zero.
	readClosed  bool
	resetAt     time.Time // Writes fail from this time on, if readClosed is set.
	writeClosed bool
}

// segment holds the bytes of one write. A segment without bytes ends the stream.
type segment struct {
	data    []byte
	arrives time.Time
}

func newPipe(via *path, l *lane) *pipe {
	p := &pipe{path: via, lane: l, born: via.restarts.Load()}
	p.changed.L = &p.mu
	return p
}

// update calls change with the mutex held, and wakes the reader.
func (p *pipe) update(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
	p.changed.Broadcast()
}

// send queues a segment, which is the last one if data is nil.
func (p *pipe) send(data []byte) (err error) {
	p.update(func() {
		if p.writeClosed {
			err = net.ErrClosed
			return
		}
		p.writeClosed = data == nil
		if p.born != p.path.restarts.Load() {
			return
		}

		now := time.Now()
		if !p.readClosed {
			p.queue = append(p.queue, segment{data: data, arrives: p.path.carry(p.lane, len(data))})
		} else if !now.Before(p.resetAt) {
			err = syscall.EPIPE
		}
	})
	return err
}

// receive waits for the first segment to arrive, and reads from it.
func (p *pipe) receive(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		now := time.Now()
		switch {
		case p.readClosed:
			return 0, net.ErrClosed
		case !p.deadline.IsZero() && !now.Before(p.deadline):
			return 0, os.ErrDeadlineExceeded
		case len(p.queue) == 0 || now.Before(p.queue[0].arrives):
			p.wait()
		case p.queue[0].data == nil:
			return 0, io.EOF
		default:
			first := &p.queue[0]
			n := copy(b, first.data)
			first.data = first.data[n:]
			if len(first.data) == 0 {
				p.queue = p.queue[1:]
			}
			return n, nil
		}
	}
}

// wait waits for a change, the deadline or the arrival of the first segment.
func (p *pipe) wait() {
	until := p.deadline
	if len(p.queue) > 0 && (until.IsZero() || p.queue[0].arrives.Before(until)) {
		until = p.queue[0].arrives
	}
	if !until.IsZero() {
		defer time.AfterFunc(time.Until(until), func() { p.update(func() {}) }).Stop()
	}
	p.changed.Wait()
}

// conn is one end of an in-memory connection.
type conn struct {
	in, out       *pipe
	local, remote net.Addr
}

func (c *conn) Read(b []byte) (int, error) { return c.in.receive(b) }

func (c *conn) Write(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	if err := c.out.send(bytes.Clone(b)); err != nil {
		return 0, err
	}
	return len(b), nil
}

// CloseWrite ends the stream to the other end, as it does for TCP.
func (c *conn) CloseWrite() error { return c.out.send(nil) }

func (c *conn) Close() error {
	_ = c.CloseWrite() // It may have been called before.
	c.in.update(func() {
		// As with TCP, the other end can go on writing for a round trip.
		c.in.readClosed = true
		c.in.resetAt = time.Now().Add(2 * c.in.path.delay())
		c.in.queue = nil
	})
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (c *conn) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }

func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.update(func() { c.in.deadline = t })
	return nil
}

// SetWriteDeadline does nothing, because a write never waits.
func (c *conn) SetWriteDeadline(time.Time) error { return nil }
