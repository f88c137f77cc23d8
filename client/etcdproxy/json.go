package etcdproxy

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/gorilla/websocket"
	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"go.etcd.io/etcd/api/v3/etcdserverpb/gw"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	electiongw "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb/gw"
	lockgw "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb/gw"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/pbft-go/pbft/internal/net/httpguard"
	"github.com/pbft-go/pbft/internal/net/ingress"
)

const (
	// headerTimeout is how long a caller may take to send the headers of a request.
	headerTimeout = 10 * time.Second
	// bodyTimeout is how long a caller may take to send a whole request, or a large message on a stream.
	bodyTimeout = 30 * time.Second
	// idleTimeout is how long an HTTP connection stays open between two requests.
	idleTimeout = 10 * time.Minute
)

// newHTTPServer returns the server for etcd's JSON API. It translates each request into a gRPC call on conn, because
// that is the only way in which the generated handlers support streams. It has no write timeout, since a watch never
// ends.
func (p *proxy) newHTTPServer(ctx context.Context, conn *grpc.ClientConn) (*http.Server, error) {
	api, err := newAPIMux(ctx, conn)
	if err != nil {
		return nil, err
	}

	mux := p.newProbeMux()
	for _, prefix := range []string{"/v3/", "/v3beta/", "/v3alpha/"} { // Older clients still use the last two.
		mux.HandleFunc(prefix, func(w http.ResponseWriter, r *http.Request) {
			r.URL.Path = "/v3/" + strings.TrimPrefix(r.URL.Path, prefix)
			r.URL.RawPath = ""
			p.serveAPI(api, w, r)
		})
	}
	mux.HandleFunc("/v2/", func(w http.ResponseWriter, _ *http.Request) {
		writeError(w, unsupported("etcd's v2 API", "configure the client for the v3 API"))
	})

	return &http.Server{
		Handler:           p.adviseBalancers(p.redirectPatroni(httpguard.Linger(p.refuseForgeries(refuseGRPC(mux))))),
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       bodyTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
	}, nil
}

// refuseGRPC explains the gRPC calls that package ingress cannot pass on, which would otherwise get 404.
func refuseGRPC(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
			next.ServeHTTP(w, r)
			return
		}
		writeJSON(w, http.StatusHTTPVersionNotSupported, map[string]any{
			"code": codes.Unimplemented,
			"message": "pbft: gRPC needs HTTP/2, or HTTP/1.1 with the header \"TE: trailers\", and gRPC-Web is not " +
				"served: configure the load balancer for gRPC, as in docs/proxy.md#behind-a-load-balancer",
		})
	}
}

// newAPIMux returns etcd's generated JSON handlers, which make their calls on conn.
func newAPIMux(ctx context.Context, conn *grpc.ClientConn) (*runtime.ServeMux, error) {
	marshaler := bodyMarshaler{JSONPb: &runtime.JSONPb{
		MarshalOptions:   protojson.MarshalOptions{UseProtoNames: true},
		UnmarshalOptions: protojson.UnmarshalOptions{DiscardUnknown: true},
	}}
	api := runtime.NewServeMux(
		runtime.WithMarshalerOption(runtime.MIMEWildcard, marshaler),
		runtime.WithErrorHandler(writeCallError),
		runtime.WithStreamErrorHandler(streamError),
		runtime.WithIncomingHeaderMatcher(runtime.LegacyHeaderMatcher),
		runtime.WithMetadata(describeCaller),
	)

	err := errors.Join(
		gw.RegisterKVHandler(ctx, api, conn),
		gw.RegisterWatchHandler(ctx, api, conn),
		gw.RegisterLeaseHandler(ctx, api, conn),
		gw.RegisterClusterHandler(ctx, api, conn),
		gw.RegisterMaintenanceHandler(ctx, api, conn),
		gw.RegisterAuthHandler(ctx, api, conn),
		lockgw.RegisterLockHandler(ctx, api, conn),
		electiongw.RegisterElectionHandler(ctx, api, conn),
	)
	return api, err
}

// refuseForgeries keeps the requests that the door refuses away from next.
func (p *proxy) refuseForgeries(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		// WebSocket libraries send the proxy's own address, at which there is no page.
		_, origin, _ := strings.Cut(r.Header.Get("Origin"), "://")
		if origin == r.Host && strings.Contains(origin, ":") {
			r.Header.Del("Origin")
		}

		if err := p.door.CheckSite(r); err != nil {
			writeError(w, status.Errorf(codes.PermissionDenied, "pbft: %v", err))
			return
		}
		if r.Method != http.MethodOptions {
			next.ServeHTTP(w, r)
		}
	}
}

// isStream reports whether a request streams its responses, or waits for a lock.
func isStream(r *http.Request) bool {
	switch path.Base(r.URL.Path) {
	case "watch", "keepalive", "observe", "snapshot", "lock", "campaign":
		return true
	}
	return websocket.IsWebSocketUpgrade(r)
}

// serveAPI serves a request for a path that begins with /v3/.
func (p *proxy) serveAPI(api http.Handler, w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()

	id := p.identify(tokenOfRequest(r))
	id.note(ctx)
	b := &body{
		ReadCloser: http.MaxBytesReader(nil, r.Body, p.o.bodyBytes()),
		limits:     &p.o,
		held:       reservation{of: id.memory(&p.json)},
		caller:     id,
		cancel:     cancel,
	}
	defer b.held.end()
	r = r.WithContext(context.WithValue(ctx, bodyKey{}, b))

	duplex := r.URL.Path == "/v3/watch" || r.URL.Path == "/v3/lease/keepalive"
	switch {
	case websocket.IsWebSocketUpgrade(r):
		s, err := upgrade(w, r, duplex, cancel)
		if err != nil {
			return // The caller has been told why.
		}
		defer s.close()

		w = s
		r.Method = http.MethodPost
		b.ReadCloser = s.requests
		b.stream = http.NewResponseController(s)
	case r.ContentLength > p.o.bodyBytes():
		writeError(w, rpctypes.ErrGRPCRequestTooLarge)
		return
	case duplex:
		// The caller may send more requests after the first response. The call below fails only for HTTP/2, which is always
		// full duplex.
		b.ReadCloser = r.Body
		b.stream = http.NewResponseController(w)
		_ = b.stream.EnableFullDuplex()
		ingress.CloseAfter(w, r) // The generated handler may still be reading the body when it returns.
	}

	r.Body = b
	api.ServeHTTP(countedWriter{ResponseWriter: w, unread: &p.joined}, r)
}

// A countedWriter counts a response until its caller has read it, and closes the connection if there is no room.
type countedWriter struct {
	http.ResponseWriter
	unread *limit
}

func (w countedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w countedWriter) Write(b []byte) (int, error) {
	held := reservation{of: w.unread}
	defer held.end()
	if held.resize(len(b)) != nil {
		panic(http.ErrAbortHandler)
	}
	return w.ResponseWriter.Write(b)
}

// writeError writes a gRPC status in the same form as the generated handlers.
func writeError(w http.ResponseWriter, err error) {
	s := status.Convert(err)
	writeJSON(w, runtime.HTTPStatusFromCode(s.Code()), map[string]any{"code": s.Code(), "message": s.Message()})
}

func writeJSON(w http.ResponseWriter, code int, value any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(value) // An error means that the caller has gone.
}
