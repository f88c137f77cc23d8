package ingress

import (
	"context"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/test/bufconn"
)

const (
	grpcType = "application/grpc"

	// pipeBytes is the size of the buffer for each direction of a connection in memory.
	pipeBytes = 32 << 10

	// interrupted explains a call whose connection in memory has ended.
	interrupted = "the proxy has ended the call, because it is stopping, has lost the cluster or is overloaded"
)

// IsGRPC reports whether a request is a gRPC call.
func IsGRPC(r *http.Request) bool { return isGRPCType(r.Header.Get("Content-Type")) }

// isGRPCType reports whether a content type is gRPC's, which that of gRPC-Web is not.
func isGRPCType(contentType string) bool {
	rest, ok := strings.CutPrefix(contentType, grpcType)
	return ok && (rest == "" || rest[0] == '+' || rest[0] == ';')
}

// canRelay reports whether a request is a gRPC call whose status could reach the caller, for which it needs trailers.
// The requests of web pages are left to the checks of the HTTP handler.
func canRelay(r *http.Request) bool {
	takesTrailers := r.ProtoMajor == 2 || (r.ProtoMinor == 1 && strings.EqualFold(r.Header.Get("TE"), "trailers"))
	return IsGRPC(r) && r.Method == http.MethodPost && takesTrailers && r.Header.Get("Origin") == ""
}

// RefuseGRPC fails a gRPC call in the way that its client understands. The text must be ASCII, without a percent sign.
func RefuseGRPC(w http.ResponseWriter, code codes.Code, text string) {
	w.Header().Set("Content-Type", grpcType)
	setStatus(w.Header(), "", code, text)
}

func setStatus(header http.Header, prefix string, code codes.Code, text string) {
	header[prefix+"Grpc-Status"] = []string{strconv.Itoa(int(code))}
	header[prefix+"Grpc-Message"] = []string{text}
}

type frontKey struct{}

// A front is a connection of the HTTP server. It owns the connections in memory that carry its gRPC calls.
type front struct {
	net.Conn
	grpc      *queue
	transport func() *http.Transport

	closed context.Context
	cancel context.CancelFunc
}

func newFront(conn net.Conn, grpc *queue) *front {
	f := &front{Conn: conn, grpc: grpc}
	f.closed, f.cancel = context.WithCancel(context.Background())
	f.transport = sync.OnceValue(func() *http.Transport {
		t := &http.Transport{DialContext: f.dial, DisableCompression: true, HTTP2: limits(maxStreams)}
		t.Protocols = new(http.Protocols)
		t.Protocols.SetUnencryptedHTTP2(true)
		return t
	})
	return f
}

// Close implements net.Conn.
func (f *front) Close() error {
	f.cancel()
	return f.Conn.Close()
}

// dial opens a connection to the gRPC server, which lasts at most as long as f. net.Pipe would not do, because both
// ends of HTTP/2 begin by writing.
func (f *front) dial(context.Context, string, string) (net.Conn, error) {
	pipe := bufconn.Listen(pipeBytes)
	defer func() { _ = pipe.Close() }()

	go func() {
		if conn, err := pipe.Accept(); err == nil {
			unregister := context.AfterFunc(f.closed, func() { conn.Close() })
			f.grpc.put(&back{Conn: conn, front: f, unregister: unregister})
		}
	}()
	return pipe.Dial()
}

// A back is the gRPC server's end of a connection in memory. It has the addresses of its front, by which the server
// tells callers apart.
type back struct {
	net.Conn
	front      *front
	unregister func() bool
}

func (b *back) LocalAddr() net.Addr  { return b.front.LocalAddr() }
func (b *back) RemoteAddr() net.Addr { return b.front.RemoteAddr() }

func (b *back) Close() error {
	b.unregister()
	return b.Conn.Close()
}

// relay passes a call on to the gRPC server, once. httputil.ReverseProxy would not do, because it holds back the end of
// a stream until the caller has stopped sending.
func (f *front) relay(w http.ResponseWriter, r *http.Request) {
	// The gRPC server has limits of its own, and a stream may be idle for ever. These calls fail only where they are not
	// needed.
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Time{})
	_ = control.SetWriteDeadline(time.Time{})
	_ = control.EnableFullDuplex()

	// Unlike the request's own body, a pipe can be closed while it is being read.
	var hasEnded atomic.Bool
	body, feed := io.Pipe()
	defer func() { _ = body.Close() }()
	go func() {
		_, err := io.Copy(feed, r.Body)
		hasEnded.Store(err == nil)
		feed.CloseWithError(err)
	}()

	response, err := f.transport().RoundTrip(innerCall(r, body))
	if r.ProtoMajor == 1 && !hasEnded.Load() { // The rest of the request must not be taken for the next one.
		w.Header().Set("Connection", "close")
	}
	if err != nil {
		RefuseGRPC(w, codes.Unavailable, interrupted)
		return
	}
	defer response.Body.Close()

	passResponse(w, response)
}

// innerCall returns the request with which a call is passed on.
func innerCall(r *http.Request, body io.ReadCloser) *http.Request {
	call := &http.Request{
		Method: http.MethodPost, URL: &url.URL{Scheme: "http", Host: "grpc", Path: r.URL.Path}, Host: r.Host,
		Header: r.Header.Clone(), Body: body, ContentLength: -1,
	}
	for _, ofOneHop := range []string{"Connection", "Upgrade", "Expect"} {
		call.Header.Del(ofOneHop)
	}
	return call.WithContext(r.Context())
}

// passResponse copies the response of the gRPC server as it arrives.
func passResponse(w http.ResponseWriter, response *http.Response) {
	maps.Copy(w.Header(), response.Header)
	w.WriteHeader(response.StatusCode)
	if response.Header.Get("Grpc-Status") != "" { // Such headers are the whole response, and must end the stream.
		return
	}

	out := flushing{w}
	_, err := out.Write(nil)
	if err == nil {
		_, err = io.Copy(out, response.Body)
	}
	if err != nil {
		setStatus(w.Header(), http.TrailerPrefix, codes.Unavailable, interrupted)
		return
	}

	for name, values := range response.Trailer {
		w.Header()[http.TrailerPrefix+name] = values
	}
}

// flushing sends each write at once.
type flushing struct{ w http.ResponseWriter }

func (f flushing) Write(b []byte) (int, error) {
	n, err := f.w.Write(b)
	if err != nil {
		return n, err
	}
	return n, http.NewResponseController(f.w).Flush()
}
