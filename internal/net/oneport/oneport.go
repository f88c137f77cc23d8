// Package oneport serves gRPC and HTTP/1.1 on one listener, in plaintext or with TLS. It classifies each connection by
// its first bytes. This lets gRPC use its own transport, which takes a third of the CPU time of gRPC over net/http.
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

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/net/tcp"
)

// These are the default values of Options.
const (
	DefaultTimeout   = 5 * time.Second // Clients send as soon as they have connected.
	DefaultMax       = 1024            // This many pending connections take a few MiB at most.
	DefaultMaxSource = 64              // This is enough for a proxy's burst of new connections.
	DefaultMaxOpen   = 8192            // An idle connection takes about 20 KiB.
)

// Options configure a Mux. The first three limits apply to pending connections: those that have not yet sent enough to
// be classified, and those that are waiting for Accept. Zero values select the defaults.
//
// When a limit is reached, an existing connection is closed to make room for the new one, so that idle connections
// cannot lock others out. The victim is the longest-idle connection of the address that has the most connections.
type Options struct {
	// Timeout is how long a new connection has to complete its handshake, if any, and send its first bytes.
	Timeout time.Duration
	// Max is the maximum number of pending connections.
	Max int
	// MaxSource is the maximum number of pending connections from one IPv4 address or IPv6 /64 network.
	MaxSource int
	// MaxOpen is the maximum number of accepted connections that are still open.
	MaxOpen int

	// Secure, if not nil, performs the TLS handshake on a new connection, and plaintext is then refused. During the
	// handshake the connection has a deadline, and at most 32 KiB can be read from it.
	Secure func(net.Conn) (net.Conn, error)

	// Owner, if not nil, returns the owner of a new connection and how many connections that owner may have open. Beyond
	// that number, another connection of the same owner is closed. Anonymous connections, whose owner has the empty name,
	// are the first to be closed to make room for others, but a sixteenth of MaxOpen is kept for them. The owner of an
	// accepted connection can be changed with its method SetOwner(name string, most int).
	Owner func(net.Conn) (name string, most int)

	// AcceptFailed, if not nil, is called for temporary errors of the listener, such as
	// too many open files. Serve tries again.
	AcceptFailed func(error)
}

// Mux splits one listener into two: one for gRPC and one for HTTP/1.1.
type Mux struct {
	// GRPC and HTTP are the listeners for grpc.Server.Serve and http.Server.Serve.
	// Closing one does not affect the other, so each server can stop gracefully.
	GRPC, HTTP net.Listener

	listener   net.Listener
	options    Options
	report     reporter
	grpc, http *half
	waiting    waiting
	open       open
	closed     context.Context // closed is cancelled when the Mux closes.
	close      func() error
}

// New returns a Mux that takes ownership of ln. No connections are accepted until Serve is called.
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
	if l, ok := ln.(*RefusalListener); ok {
		m.report = l.Refused
		m.waiting.report = l.Refused
		m.open.report = l.Refused
	}
	m.close = sync.OnceValue(func() error {
		cancel()
		defer m.waiting.close()
		return ln.Close()
	})

	m.grpc = newHalf(m)
	m.http = newHalf(m)
	m.GRPC = m.grpc
	m.HTTP = m.http
	return m
}

// These are the bounds of the exponential backoff after Accept has failed.
const (
	pauseFirst = 5 * time.Millisecond
	pauseMost  = time.Second
)

// Serve accepts connections until the listener is closed. It returns nil if Close closed it, and the listener's error
// otherwise. It does not return while any connection is still pending.
func (m *Mux) Serve() error {
	var pending sync.WaitGroup
	defer pending.Wait()
	defer func() { _ = m.close() }()

	retry := wait.Backoff{First: pauseFirst, Max: pauseMost}
	for {
		c, err := m.listener.Accept()
		switch {
		case err == nil:
			retry.Reset()
			c = tcp.Quiet(c)
			e := m.waiting.add(c)
			if e == nil {
				c.Close()
				continue
			}
			pending.Go(func() { m.dispatch(c, e) })
		case m.closed.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		default:
			if m.options.AcceptFailed != nil {
				m.options.AcceptFailed(err)
			}
			if !retry.Sleep(m.closed) {
				return nil
			}
		}
	}
}

// Close stops accepting and closes pending connections. Accepted ones stay open.
func (m *Mux) Close() error { return m.close() }

// dispatch classifies raw and hands it to the listener for its protocol.
func (m *Mux) dispatch(raw net.Conn, e *entry) {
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

// classify performs the handshake, if any, and chooses a listener by the first bytes that follow it.
func (m *Mux) classify(raw net.Conn, e *entry) (*conn, *half, error) {
	if err := raw.SetDeadline(time.Now().Add(m.options.Timeout)); err != nil {
		return nil, nil, err
	}

	c := raw
	if m.options.Secure != nil {
		var err error
		c, err = m.secure(raw, e)
		if err != nil {
			return nil, nil, err
		}
	}

	first := make([]byte, len(preface))
	if _, err := io.ReadFull(c, first); err != nil {
		return nil, nil, err
	}
	if err := raw.SetDeadline(time.Time{}); err != nil {
		return nil, nil, err
	}

	if err := checkPlaintext(first); err != nil && m.options.Secure == nil {
		m.report.refused(raw, RefusedProtocol, err) // The HTTP server's answer tells the caller of its mistake.
	}

	to := m.http
	if bytes.Equal(first, preface) {
		to = m.grpc
	}
	return &conn{Conn: &replaying{Conn: c, first: first}, raw: raw, source: e.source, open: &m.open}, to, nil
}

// half is the listener for one of the two protocols.
type half struct {
	mux    *Mux
	conns  chan net.Conn
	closed context.Context // closed is cancelled when this listener or the Mux closes.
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
