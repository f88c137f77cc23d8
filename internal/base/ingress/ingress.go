// Package ingress lets a proxy's port serve what an ingress such as Caddy or Traefik sends to it.
//
// Package oneport gives every connection either to the gRPC server or to the HTTP server, by its version of HTTP. That
// suits ordinary callers, but an ingress chooses the version for the whole backend. Over HTTP/2, it mixes gRPC with
// health checks and JSON on one connection. With TLS, it offers both versions, as curl does, and then sends gRPC over
// HTTP/1.1.
//
// A [Port] therefore gives the connections of an ingress to the HTTP server, which passes their gRPC calls on to the
// gRPC server over a connection in memory. The limits and the stop of that server thus apply to them as to any other.
// Connections that carry only gRPC still reach it directly, which takes far less CPU time.
package ingress

import (
	"context"
	"net"
	"net/http"
	"sync"
)

const (
	// maxMixed bounds the HTTP/2 connections that a port gives to the HTTP server. Further ones serve only gRPC.
	maxMixed = 64
	// maxStreams bounds the calls on each of them. An ingress opens another connection when it needs more.
	maxStreams = 250
	// window is the number of bytes that are buffered for each direction of a call.
	window = 32 << 10
)

// A Port sorts the connections from package oneport once more.
type Port struct {
	// GRPC and HTTP replace the listeners that were passed to Split. The HTTP server must have been given to Configure.
	GRPC, HTTP net.Listener

	fromHTTP2, fromHTTP1 net.Listener
	grpc, http           *queue
	mixed                chan struct{} // mixed holds an element for each HTTP/2 connection of the HTTP server.
}

// Split returns a port for the listeners of a oneport.Mux. No connections are accepted until Serve is called.
func Split(http2, http1 net.Listener) *Port {
	p := &Port{
		fromHTTP2: http2, fromHTTP1: http1,
		grpc: newQueue(http2.Addr()), http: newQueue(http1.Addr()),
		mixed: make(chan struct{}, maxMixed),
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
	keep := context.AfterFunc(p.grpc.ended, func() { conn.Close() })
	rewound, isMixed := peek(conn)
	if !keep() {
		return
	}

	if !isMixed || !p.reserve() {
		p.grpc.put(rewound)
		return
	}
	f := newFront(rewound, p.grpc)
	context.AfterFunc(f.closed, func() { <-p.mixed })
	p.http.put(f)
}

// reserve reports whether there is room for another mixed connection, and if so takes it.
func (p *Port) reserve() bool {
	select {
	case p.mixed <- struct{}{}:
		return true
	default:
		return false
	}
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
	web.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f, ok := r.Context().Value(frontKey{}).(*front); ok && canRelay(r) {
			f.relay(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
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
