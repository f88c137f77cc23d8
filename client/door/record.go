package door

import (
	"bufio"
	"context"
	"crypto/x509"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	rpccode "google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/net/ingress"
)

// This file records the calls of both servers in the access log. Health checks are left out, because a balancer makes
// several a second.

// HandoffField is the metadata for [Call.Handoff]. It is believed only on connections that came through no port.
const HandoffField = "pbft-handoff"

// logRequests wraps the handler of the HTTP server.
func (d *Door) logRequests(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if d.o.IsProbe(r) {
			next.ServeHTTP(w, r)
			return
		}

		// The query is left out, because it may hold an operation or a key of the store.
		conn := ingress.ConnOf(r)
		call := &Call{
			log: d.o.AccessLog, began: time.Now(), name: r.Method + " " + r.URL.Path, from: r.RemoteAddr,
			forwardedFor: joinHops(r.Header[forwardedFor], conn.LocalAddr()), certificate: commonName(conn),
		}
		outcome := "aborted" // A handler closes its connection by panicking.
		defer func() { call.end(outcome) }()

		response := &statusWriter{ResponseWriter: w, code: http.StatusOK}
		next.ServeHTTP(response, r.WithContext(call.Into(r.Context())))
		outcome = strconv.Itoa(response.code)
	}
}

// A statusWriter notes the status of a response.
type statusWriter struct {
	http.ResponseWriter
	code  int
	begun bool
}

func (w *statusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *statusWriter) WriteHeader(code int) {
	if !w.begun {
		w.code = code
		w.begun = true
	}
	w.ResponseWriter.WriteHeader(code)
}

func (w *statusWriter) Write(b []byte) (int, error) {
	w.begun = true
	return w.ResponseWriter.Write(b)
}

// Hijack implements http.Hijacker, for WebSockets.
func (w *statusWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffers, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err == nil {
		w.code = http.StatusSwitchingProtocols
	}
	return conn, buffers, err
}

// WrapUnary wraps the handler of a gRPC method, so that its calls are logged, and refused once their certificate
// has lapsed.
func (d *Door) WrapUnary(handle grpc.MethodHandler) grpc.MethodHandler {
	if d.tls != nil {
		handle = certifyUnary(handle)
	}
	if d.o.AccessLog == nil {
		return handle
	}

	return func(srv any, ctx context.Context, recv func(any) error, i grpc.UnaryServerInterceptor) (out any, err error) {
		err = d.logCall(ctx, func(ctx context.Context) error {
			out, err = handle(srv, ctx, recv, i)
			return err
		})
		return out, err
	}
}

// WrapStream is like WrapUnary, for a streaming method.
func (d *Door) WrapStream(handle grpc.StreamHandler) grpc.StreamHandler {
	if d.tls != nil {
		handle = certifyStream(handle)
	}
	if d.o.AccessLog == nil {
		return handle
	}

	return func(srv any, stream grpc.ServerStream) error {
		return d.logCall(stream.Context(), func(ctx context.Context) error {
			return handle(srv, streamWith{ServerStream: stream, ctx: ctx})
		})
	}
}

func (d *Door) logCall(ctx context.Context, serve func(context.Context) error) error {
	if isHealthCall(ctx) {
		return serve(ctx)
	}

	port := portOf(ctx)
	if port.Addr == nil {
		return serve(d.o.AccessLog.redeem(ctx).Into(ctx))
	}

	ends, _ := peer.FromContext(ctx) // Every call has a peer.
	call := &Call{log: d.o.AccessLog, began: time.Now(), from: ends.Addr.String(), certificate: port.certificate}
	call.name, _ = grpc.Method(ctx)
	call.forwardedFor = joinHops(metadata.ValueFromIncomingContext(ctx, forwardedFor), port.Addr)

	err := serve(call.Into(ctx))
	call.end(statusOf(err))
	return err
}

// joinHops lists the addresses for which a call was forwarded. As in the header, the balancer's own word comes last.
func joinHops(headers []string, local net.Addr) string {
	return strings.Join(slices.Concat(headers, originOf(local)), ", ")
}

// statusOf returns the name of the code with which gRPC reports the error of a handler.
func statusOf(err error) string {
	s, ok := status.FromError(err)
	if !ok {
		s = status.FromContextError(err)
	}
	return rpccode.Code(s.Code()).String()
}

// redeem returns the call whose handoff a gRPC call carries, or nil.
func (l *AccessLog) redeem(ctx context.Context) *Call {
	for _, handoff := range metadata.ValueFromIncomingContext(ctx, HandoffField) {
		if call, ok := l.lent.Load(handoff); ok {
			return call.(*Call)
		}
	}
	return nil
}

// commonName returns the name in the certificate that a caller has presented, or "".
func commonName(conn net.Conn) string {
	secure, ok := ingress.Original(conn).(interface{ PeerCertificates() []*x509.Certificate })
	if !ok {
		return ""
	}

	if chain := secure.PeerCertificates(); len(chain) > 0 {
		return chain[0].Subject.CommonName
	}
	return ""
}

// A labelling listener gives its connections a portAddr, because their addresses are all that a gRPC call reveals.
type labelling struct{ net.Listener }

type portAddr struct {
	net.Addr
	certificate string
	pass        *pass
}

// portOf returns the label of a gRPC call's connection, which is zero unless it came through a port.
func portOf(ctx context.Context) (port portAddr) {
	if ends, ok := peer.FromContext(ctx); ok {
		port, _ = ends.LocalAddr.(portAddr)
	}
	return port
}

type labelled struct {
	net.Conn
	addr portAddr
}

func (l labelling) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	addr := portAddr{Addr: conn.LocalAddr(), certificate: commonName(conn), pass: passOf(conn)}
	return labelled{Conn: conn, addr: addr}, nil
}

func (c labelled) LocalAddr() net.Addr { return c.addr }
