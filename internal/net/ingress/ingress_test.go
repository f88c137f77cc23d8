package ingress

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/pbft-go/pbft/internal/net/oneport"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// These are gRPC messages with their lengths.
const (
	emptyCheck   = "\x00\x00\x00\x00\x00"
	unknownCheck = "\x00\x00\x00\x00\x03\x0a\x01x"
	serving      = "\x00\x00\x00\x00\x02\x08\x01"
)

// A lab is a port with a gRPC server for health checks, and an HTTP server that answers with the protocol.
type lab struct {
	t    *testing.T
	addr string
	port *Port
	grpc *grpc.Server

	mixed atomic.Int64 // mixed counts the connections that the HTTP server has been given.
}

func newLab(t *testing.T) *lab {
	ln := testport.Listen(t)
	mux := oneport.New(ln, oneport.Options{})
	l := &lab{t: t, addr: ln.Addr().String(), port: Split(mux.GRPC, mux.HTTP)}

	tellCaller := func(ctx context.Context, in any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		caller, _ := peer.FromContext(ctx)
		_ = grpc.SetTrailer(ctx, metadata.Pairs("caller", caller.Addr.String()))
		return next(ctx, in)
	}
	l.grpc = grpc.NewServer(grpc.UnaryInterceptor(tellCaller))
	healthv1.RegisterHealthServer(l.grpc, health.NewServer())

	web := &http.Server{ReadTimeout: 30 * time.Second, WriteTimeout: time.Minute}
	web.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		CloseAfter(w, r)
		if _, err := io.Copy(io.Discard, r.Body); err != nil {
			t.Errorf("reading a body: %v", err)
		}
		fmt.Fprint(w, r.Proto)
	})
	web.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			l.mixed.Add(1)
		}
	}
	Configure(web)

	var running sync.WaitGroup
	running.Go(func() { _ = mux.Serve() })
	running.Go(l.port.Serve)
	running.Go(func() { _ = l.grpc.Serve(l.port.GRPC) })
	running.Go(func() { _ = web.Serve(l.port.HTTP) })
	t.Cleanup(func() {
		_ = mux.Close()
		l.grpc.Stop()
		_ = web.Close()
		running.Wait()
	})
	return l
}

// A caller makes its calls as an ingress does, and counts its connections.
type caller struct {
	*lab
	transport *http.Transport
	conns     []net.Conn
}

func (l *lab) caller(version int) *caller {
	c := &caller{lab: l, transport: &http.Transport{Protocols: new(http.Protocols)}}
	c.transport.Protocols.SetHTTP1(version == 1)
	c.transport.Protocols.SetUnencryptedHTTP2(version == 2)
	c.transport.DialContext = func(ctx context.Context, _, addr string) (net.Conn, error) {
		conn, err := testport.Dial(ctx, addr)
		c.conns = append(c.conns, conn)
		return conn, err
	}
	l.t.Cleanup(c.transport.CloseIdleConnections)
	return c
}

func (c *caller) send(method, path string, header http.Header, body io.Reader) *http.Response {
	c.t.Helper()
	request, err := http.NewRequestWithContext(c.t.Context(), method, "http://"+c.addr+path, body)
	if err != nil {
		c.t.Fatal(err)
	}
	request.Header = header

	response, err := c.transport.RoundTrip(request)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { response.Body.Close() })
	return response
}

func grpcHeader() http.Header {
	return http.Header{"Content-Type": {grpcType}, "Te": {"trailers"}, forwardedFor: {"192.0.2.1"}}
}

func (c *caller) call(method string, body io.Reader) *http.Response {
	c.t.Helper()
	return c.send(http.MethodPost, "/grpc.health.v1.Health/"+method, grpcHeader(), body)
}

func (c *caller) probe() string {
	c.t.Helper()
	return text(c.send(http.MethodGet, "/readyz", http.Header{}, nil))
}

func text(response *http.Response) string {
	body, _ := io.ReadAll(response.Body)
	return string(body)
}

// wantCheck makes a gRPC call, which must succeed and seem to come from the caller's own address.
func (c *caller) wantCheck() {
	c.t.Helper()
	response := c.call("Check", strings.NewReader(emptyCheck))
	got := text(response)

	from := c.conns[len(c.conns)-1].LocalAddr().String()
	if got != serving || response.Trailer.Get("Grpc-Status") != "0" || response.Trailer.Get("Caller") != from {
		c.t.Errorf("got %q with the trailers %v, want success for a caller at %s", got, response.Trailer, from)
	}
}

func TestOneConnectionOfAnIngressCarriesChecksAndCallsInAnyOrder(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		l := newLab(t)
		for _, checksFirst := range []bool{true, false} {
			c := l.caller(2)
			if checksFirst {
				c.probe()
			}
			for range 2 {
				c.wantCheck()
				if got := c.probe(); got != "HTTP/2.0" {
					t.Errorf("a health check got %q", got)
				}
				time.Sleep(2 * frameTime)
			}
			if len(c.conns) != 1 {
				t.Errorf("the ingress needed %d connections, want 1", len(c.conns))
			}
		}
	})
}

func TestAnErrorOfACallReachesTheIngress(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		l := newLab(t)
		for version := 1; version <= 2; version++ {
			c := l.caller(version)
			c.wantCheck()
			response := c.call("Check", strings.NewReader(unknownCheck))
			if got := response.Header.Get("Grpc-Status"); got != "5" || response.ContentLength != 0 {
				t.Errorf("HTTP/%d: got the status %q and the length %d, want only NOT_FOUND", version, got,
					response.ContentLength)
			}
		}
	})
}

func TestAStreamOutlastsTheTimeoutsOfHTTPAndEndsWhileItsCallerIsStillSending(t *testing.T) {
	for version := 1; version <= 2; version++ {
		testport.Simulate(t, func(t *testing.T) {
			l := newLab(t)
			c := l.caller(version)
			stream := c.call("Watch", strings.NewReader(emptyCheck))
			first := make([]byte, len(serving))
			if _, err := io.ReadFull(stream.Body, first); err != nil || string(first) != serving {
				t.Fatalf("HTTP/%d: the stream began with %q, %v", version, first, err)
			}

			// A call that the server refuses at once must end, although its request does not.
			unending, feed := io.Pipe()
			defer func() { _ = feed.Close() }()
			refused := l.caller(version).call("Unknown", io.MultiReader(bytes.NewReader([]byte(emptyCheck)), unending))
			if got := refused.Header.Get("Grpc-Status"); got != "12" || refused.Close != (version == 1) {
				t.Errorf("HTTP/%d: got the status %q and close %v, want UNIMPLEMENTED", version, got, refused.Close)
			}

			began := time.Now()
			time.AfterFunc(5*time.Minute, l.grpc.Stop)
			text(stream)
			if got := stream.Trailer.Get("Grpc-Status"); got != "14" || time.Since(began) < 5*time.Minute {
				t.Errorf("HTTP/%d: the stream ended after %v with %q, want UNAVAILABLE at the stop", version,
					time.Since(began), got)
			}
		})
	}
}

func TestPagesAndCallersWithoutTrailersDoNotReachTheGRPCServer(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := newLab(t).caller(1)
		for name, value := range map[string]string{
			"Origin": "http://site.example", "Te": "", "Content-Type": "application/grpc-web",
		} {
			header := grpcHeader()
			header.Set(name, value)
			response := c.send(http.MethodPost, "/grpc.health.v1.Health/Check", header, strings.NewReader(emptyCheck))
			if got := text(response); got != "HTTP/1.1" {
				t.Errorf("with %s %q, got %q, want the answer of the HTTP handler", name, value, got)
			}
		}
	})
}

func TestAGRPCClientReachesItsServerDirectlyEvenIfItBeginsIdle(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		l := newLab(t)
		for _, idle := range []time.Duration{0, frameTime / 2, 2 * frameTime} {
			conn, err := grpc.NewClient("passthrough:///"+l.addr, grpc.WithContextDialer(testport.Dial),
				grpc.WithTransportCredentials(insecure.NewCredentials()))
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			conn.Connect()
			time.Sleep(idle)

			began := time.Now()
			_, err = healthv1.NewHealthClient(conn).Check(t.Context(), &healthv1.HealthCheckRequest{})
			if err != nil || l.mixed.Load() > 0 || time.Since(began) > time.Second {
				t.Errorf("after %v: got %v in %v, with %d mixed connections", idle, err, time.Since(began), l.mixed.Load())
			}
		}
	})
}

func TestTheNumberOfConnectionsDoesNotDecideHowOneIsRouted(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		l := newLab(t)
		for i := range 100 {
			if got := l.caller(2).probe(); got != "HTTP/2.0" {
				t.Fatalf("connection %d: a health check got %q", i, got)
			}
		}
	})
}

func TestOnlySoManyCallsOverHTTP2HaveABodyAtOnce(t *testing.T) {
	var limited http.HandlerFunc
	call := func(body string) int {
		r := httptest.NewRequest(http.MethodPost, "/"+body, strings.NewReader(body))
		r.ProtoMajor = 2
		w := httptest.NewRecorder()
		limited(w, r)
		return w.Code
	}
	limited = limitBodies(1, func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/outer" && (call("inner") != http.StatusServiceUnavailable || call("") != http.StatusOK) {
			t.Error("at the limit, exactly the calls with a body must be refused")
		}
	})

	for range 2 {
		if got := call("outer"); got != http.StatusOK {
			t.Errorf("below the limit, got %d", got)
		}
	}
}
