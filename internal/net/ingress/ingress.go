// Package ingress lets a proxy's port serve what an ingress such as Caddy or Traefik sends to it, and sends its callers
// elsewhere while the proxy is cut off.
//
// Package oneport gives every connection either to the gRPC server or to the HTTP server, by its version of HTTP. That
// suits ordinary callers, but an ingress chooses the version for the whole backend. Over HTTP/2, it mixes gRPC with
// health checks and JSON on one connection. With TLS, it offers both versions, as curl does, and then sends gRPC over
// HTTP/1.1.
//
// A [Port] therefore gives the connections of an ingress to the HTTP server, which passes their gRPC calls on to the
// gRPC server over a connection in memory. The limits and the stop of that server thus apply to them as to any other.
//
// A connection whose first call is gRPC without the header X-Forwarded-For still reaches that server directly, which
// takes far less CPU time, and can carry nothing else. Only that call decides, however late it comes.
package ingress

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"
)

const (
	// maxStreams bounds the calls on an HTTP/2 connection of the HTTP server. An ingress opens another when it needs more.
	maxStreams = 250
	// maxBodies bounds those calls on all connections that have a body, and so a window. Further ones are refused.
	maxBodies = 64 * maxStreams
	// window is the number of bytes that are buffered for each direction of a call. It cannot be smaller, because a caller
	// may send 65,535 bytes before it has seen the server's settings (RFC 9113, section 6.9.2).
	window = 64 << 10

	tooManyBodies = "the proxy has too many calls over HTTP/2 in progress, and has not served this one"
)

// A Port sorts the connections from package oneport once more.
type Port struct {
	// GRPC and HTTP replace the listeners that were passed to Split. The HTTP server must have been given to Configure.
	GRPC, HTTP net.Listener

	fromHTTP2, fromHTTP1 net.Listener
	grpc, http           *queue

	mu        sync.Mutex
	undecided map[net.Conn]context.CancelFunc // undecided holds the HTTP/2 connections that have made no call yet.
}

// Split returns a port for the listeners of a oneport.Mux. No connections are accepted until Serve is called.
func Split(http2, http1 net.Listener) *Port {
	p := &Port{
		fromHTTP2: http2, fromHTTP1: http1,
		grpc: newQueue(http2.Addr()), http: newQueue(http1.Addr()),
		undecided: make(map[net.Conn]context.CancelFunc),
	}
	p.GRPC = p.grpc
	p.HTTP = p.http
	return p
}

// Serve passes connections on until both of the original listeners have ended, and then closes the port's own.
func (p *Port) Serve() {
	var running sync.WaitGroup
	defer running.Wait()

	running.Go(func() {
		defer p.http.end()
		for conn, err := p.fromHTTP1.Accept(); err == nil; conn, err = p.fromHTTP1.Accept() {
			p.http.put(newFront(conn, p.grpc))
		}
	})

	defer p.grpc.end()
	for conn, err := p.fromHTTP2.Accept(); err == nil; conn, err = p.fromHTTP2.Accept() {
		running.Go(func() { p.sort(conn) })
	}
}

// sort gives an HTTP/2 connection to one of the two servers.
func (p *Port) sort(conn net.Conn) {
	ctx, sendAway := context.WithCancel(p.grpc.ended)
	defer sendAway()
	p.mu.Lock()
	p.undecided[conn] = sendAway
	p.mu.Unlock()

	rewound, isMixed, err := peek(ctx, conn)

	p.mu.Lock()
	delete(p.undecided, conn)
	p.mu.Unlock()

	switch {
	case err != nil: // The connection has been closed.
	case isMixed:
		p.http.put(newFront(rewound, p.grpc))
	default:
		p.grpc.put(rewound)
	}
}

// CloseUndecided closes the HTTP/2 connections that neither server has been given yet, and returns their number.
func (p *Port) CloseUndecided() int {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, sendAway := range p.undecided {
		sendAway()
	}
	return len(p.undecided)
}

// Configure prepares a server for the listener Port.HTTP. Its handler must have been set.
func Configure(web *http.Server) {
	AllowHTTP2(web, maxStreams)

	describe := web.ConnContext
	web.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		if describe != nil {
			ctx = describe(ctx, conn)
		}
		return context.WithValue(ctx, frontKey{}, conn)
	}

	next := web.Handler
	web.Handler = limitBodies(maxBodies, func(w http.ResponseWriter, r *http.Request) {
		if f, ok := r.Context().Value(frontKey{}).(*front); ok && canRelay(r) {
			f.relay(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// limitBodies lets only so many calls over HTTP/2 have a body at once. That bounds the buffers without limiting the
// connections, most of which are idle.
func limitBodies(most int64, next http.HandlerFunc) http.HandlerFunc {
	var bodies atomic.Int64
	return func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor != 2 || r.ContentLength == 0 {
			next(w, r)
			return
		}

		defer bodies.Add(-1)
		switch {
		case bodies.Add(1) <= most:
			next(w, r)
		case IsGRPC(r):
			RefuseGRPC(w, codes.Unavailable, tooManyBodies)
		default:
			w.Header().Set("Retry-After", "1")
			http.Error(w, tooManyBodies, http.StatusServiceUnavailable)
		}
	}
}

// AllowHTTP2 lets a server accept HTTP/2 too, with the given number of calls on a connection. Any TLS has been removed
// by package oneport.
func AllowHTTP2(web *http.Server, streams int) {
	web.Protocols = new(http.Protocols)
	web.Protocols.SetHTTP1(true)
	web.Protocols.SetUnencryptedHTTP2(true)
	web.HTTP2 = limits(streams)
}

// limits returns the settings of an HTTP/2 connection. Its window is the sum of those of its calls, so that stalled
// calls cannot hold up the others.
func limits(streams int) *http.HTTP2Config {
	return &http.HTTP2Config{
		MaxConcurrentStreams:          streams,
		MaxReadFrameSize:              maxFrame,
		MaxReceiveBufferPerStream:     window,
		MaxReceiveBufferPerConnection: streams * window,
	}
}

// CloseAfter asks the caller to send its next request on a new connection. It spares an HTTP/2 connection that may
// belong to an ingress, on which the calls of others could be on their way.
func CloseAfter(w http.ResponseWriter, r *http.Request) {
	isShared := r.Header.Get(forwardedFor) != "" || r.Method != http.MethodPost // Health checks have no such header.
	if r.ProtoMajor == 1 || !isShared {
		w.Header().Set("Connection", "close")
	}
}

// A queue is a listener whose connections are handed to it one at a time.
type queue struct {
	addr  net.Addr
	conns chan net.Conn
	ended context.Context
	end   context.CancelFunc
}

func newQueue(addr net.Addr) *queue {
	q := &queue{addr: addr, conns: make(chan net.Conn)}
	q.ended, q.end = context.WithCancel(context.Background())
	return q
}

// put waits until a connection has been accepted. It closes the connection instead if the listener is closed.
func (q *queue) put(conn net.Conn) {
	select {
	case q.conns <- conn:
	case <-q.ended.Done():
		conn.Close()
	}
}

// Accept implements net.Listener.
func (q *queue) Accept() (net.Conn, error) {
	select {
	case conn := <-q.conns:
		return conn, nil
	case <-q.ended.Done():
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (q *queue) Close() error {
	q.end()
	return nil
}

// Addr implements net.Listener.
func (q *queue) Addr() net.Addr { return q.addr }
