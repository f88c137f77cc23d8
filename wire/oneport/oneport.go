// Package oneport serves gRPC and HTTP/1.1 on one listener, in plaintext or with TLS.
// It looks at the first bytes of a connection, so that gRPC can use its own transport,
// which takes a third of the CPU time of gRPC over net/http.
package oneport

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"
)

// Defaults of Options.
const (
	DefaultTimeout   = 5 * time.Second // clients send at once
	DefaultMax       = 1024            // a few MiB at most
	DefaultMaxSource = 64              // enough for a proxy's burst of new connections
	DefaultMaxOpen   = 8192            // some 20 KiB each while idle
)

// Options limit the connections. The first three limits are for pending connections:
// those that have not sent enough to be classified, and those that wait for Accept.
// Zero values select the defaults.
//
// Above a limit, a connection is closed in favour of the new one, so that idle connections
// cannot lock others out: the one that has been idle longest, from the address with the most.
type Options struct {
	Timeout   time.Duration // until the first bytes
	Max       int           // pending, in all
	MaxSource int           // pending, per source: an IPv4 address or an IPv6 /64
	MaxOpen   int           // accepted and still open

	// Secure, if not nil, performs the TLS handshake on a new connection, which has a
	// deadline and yields at most 32 KiB until then. Plaintext is refused.
	Secure func(net.Conn) (net.Conn, error)

	// Owner, if not nil, returns whose a secured connection is, and how many that owner
	// may have open. Above that number, another connection of the same owner is closed.
	// Anonymous connections, with an empty name, are closed first in favour of others.
	// Accepted connections have a method SetOwner(name string, most int) that changes their owner.
	Owner func(net.Conn) (name string, most int)

	// AcceptFailed, if not nil, is called for temporary errors of the listener, such as
	// too many open files. Serve tries again.
	AcceptFailed func(error)
}

// Mux splits one listener in two.
type Mux struct {
	// GRPC and HTTP are the listeners for grpc.Server.Serve and http.Server.Serve.
	// Closing one does not affect the other, so each server can stop gracefully.
	GRPC, HTTP net.Listener

	listener   net.Listener
	options    Options
	grpc, http *half
	waiting    waiting
	open       open
	closed     context.Context // cancelled when the Mux closes
	close      func() error
}

// New splits ln, which it then owns. Serve does the work.
func New(ln net.Listener, o Options) *Mux {
	o.Timeout = cmp.Or(max(o.Timeout, 0), DefaultTimeout)
	o.Max = cmp.Or(max(o.Max, 0), DefaultMax)
	o.MaxSource = cmp.Or(max(o.MaxSource, 0), DefaultMaxSource)
	o.MaxOpen = cmp.Or(max(o.MaxOpen, 0), DefaultMaxOpen)
	if o.Secure != nil {
		o.Secure = boundHandshake(o.Secure)
	}
	closed, cancel := context.WithCancel(context.Background())
	m := &Mux{
		listener: ln,
		options:  o,
		waiting:  newWaiting(o.Max, o.MaxSource),
		open:     open{max: o.MaxOpen, conns: make(map[*conn]struct{}), owners: make(map[string]int)},
		closed:   closed,
	}
	m.close = sync.OnceValue(func() error {
		cancel()
		defer m.waiting.close()
		return ln.Close()
	})
	m.grpc, m.http = newHalf(m), newHalf(m)
	m.GRPC, m.HTTP = m.grpc, m.http
	return m
}

// Exponential backoff after failed attempts to accept.
const (
	pauseFirst = 5 * time.Millisecond
	pauseMost  = time.Second
)

// Serve accepts connections until Close, and then returns nil, or until the listener is
// closed elsewhere. It returns when no connection is pending any more.
func (m *Mux) Serve() error {
	var sorters sync.WaitGroup
	defer sorters.Wait()
	defer func() { _ = m.close() }()
	pause := pauseFirst
	for {
		c, err := m.listener.Accept()
		switch {
		case err == nil:
			pause = pauseFirst
			e := m.waiting.add(c)
			if e == nil {
				c.Close()
				continue
			}
			sorters.Go(func() { m.sort(c, e) })
		case m.closed.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		default:
			if m.options.AcceptFailed != nil {
				m.options.AcceptFailed(err)
			}
			select {
			case <-time.After(pause):
			case <-m.closed.Done():
				return nil
			}
			pause = min(2*pause, pauseMost)
		}
	}
}

// Close stops accepting and closes pending connections. Accepted ones stay open.
func (m *Mux) Close() error { return m.close() }

// sort passes raw to the listener of its protocol.
func (m *Mux) sort(raw net.Conn, e *entry) {
	defer m.waiting.remove(e)
	c, to, err := m.classify(raw, e)
	if err != nil || !m.waiting.settle(e) {
		raw.Close()
		return
	}
	most := m.options.MaxOpen
	if m.options.Owner != nil {
		c.owner, most = m.options.Owner(c)
	}
	m.open.add(c, most)
	select {
	case to.conns <- c:
	case <-to.closed.Done():
		_ = c.Close()
	}
}

// preface is the start of HTTP/2 with prior knowledge (RFC 9113, section 3.4). No
// HTTP/1.1 method starts with it.
var preface = []byte("PRI")

func (m *Mux) classify(raw net.Conn, e *entry) (*conn, *half, error) {
	if err := raw.SetDeadline(time.Now().Add(m.options.Timeout)); err != nil {
		return nil, nil, err
	}
	c, first := raw, make([]byte, len(preface))
	if m.options.Secure != nil {
		var err error
		if c, err = m.secure(raw, e); err != nil {
			return nil, nil, err
		}
	}
	if _, err := io.ReadFull(c, first); err != nil {
		return nil, nil, err
	}
	if err := raw.SetDeadline(time.Time{}); err != nil {
		return nil, nil, err
	}
	to := m.http
	if bytes.Equal(first, preface) {
		to = m.grpc
	}
	return &conn{Conn: &again{c, first}, raw: raw, source: e.source, open: &m.open}, to, nil
}

// half is the listener of one protocol.
type half struct {
	mux    *Mux
	conns  chan net.Conn
	closed context.Context // cancelled when the half or the Mux closes
	cancel func()
}

func newHalf(m *Mux) *half {
	h := &half{mux: m, conns: make(chan net.Conn)}
	h.closed, h.cancel = context.WithCancel(m.closed)
	return h
}

// Accept implements net.Listener.
func (h *half) Accept() (net.Conn, error) {
	select {
	case c := <-h.conns:
		return c, nil
	case <-h.closed.Done():
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (h *half) Close() error {
	h.cancel()
	return nil
}

// Addr implements net.Listener.
func (h *half) Addr() net.Addr { return h.mux.listener.Addr() }
