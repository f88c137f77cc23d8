package api

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/net/grpclimit"
	"github.com/pbft-go/pbft/internal/net/httpguard"
	"github.com/pbft-go/pbft/internal/net/ingress"
)

// A Backend is the replica or the proxy behind a Server. Its methods are safe for concurrent use.
type Backend interface {
	// Config returns the cluster's configuration, from which the limits follow.
	Config() *config.Config
	// Application returns the name of the cluster's application. Like the next two methods, it asks nobody.
	Application() string
	// RulesVersion returns the version of the rules that is in force, or 0 if a proxy does not know it yet.
	RulesVersion() uint64
	// View returns the cluster's view, for the responses that show it.
	View() uint64

	// Ready returns nil while requests are being ordered. Otherwise it returns the reason why they are not.
	Ready() error
	// Accepts returns nil if it is worthwhile for calls to wait for their outcome here. Unlike Ready, it keeps returning
	// nil during a short view change and during faults that the other replicas tolerate.
	Accepts() error
	// Window returns the lowest open number of a caller's client id, and its highest executed number plus one.
	Window(ctx context.Context, client string) (low, next uint64, err error)

	// Query returns the result of a read, which it orders if it must. It fails with ErrNotARead for a write.
	Query(ctx context.Context, op []byte) ([]byte, error)
	// KnownToWrite reports whether a quorum says that an operation would write.
	KnownToWrite(ctx context.Context, op []byte) bool

	// Answer has a question answered and signed, with the rights of the call's caller.
	Answer(ctx context.Context, q *pbftv1.ProveRequest) (*pbftv1.ProveResponse, error)
	// AnswerForStream is like Answer, on behalf of a stream's caller, whose rights the stream checks.
	AnswerForStream(ctx context.Context, q *pbftv1.ProveRequest) (*pbftv1.ProveResponse, error)
	// Resume passes the selected part of a feed to send, from a cursor on, until send fails or ctx ends.
	Resume(ctx context.Context, part feed.Selection, from feed.Cursor, send func(*feed.Page) error) error
}

// Options configure a Server.
type Options struct {
	Logger  *slog.Logger
	Version string // Version is the program's version, which /healthz reports.
	Index   int    // Index is that of the replica, or 0.

	// About and Access introduce the server on its page at the root.
	About, Access string
	// Methods, if it is not nil, lists the only gRPC methods that the server offers and describes, by their full names.
	// The others, and their routes, fail with the error that Unserved returns for them.
	Methods  []string
	Unserved func(what string) error

	// Gate is set at a replica, and Door at a proxy.
	Gate Gate
	Door Door
	// Dismisser, if it is not nil, sends the callers away while the server is cut off from the cluster.
	Dismisser *ingress.Dismisser
	// Signed is set if requests need their clients' signatures, and TLS if the port proves the replica's key.
	Signed, TLS bool
	// WebOrigins lists the origins of other sites whose pages may call the JSON API.
	WebOrigins []string
	// LoopbackReplies lets reply URLs name this machine, although the configuration does not list it.
	LoopbackReplies bool

	// Linked, if it is not nil, is the further check of "/readyz?linked".
	Linked func() error
	// MayHaveOlderPeers, if it is not nil, reports whether some signers may know no limit for a page of the state.
	MayHaveOlderPeers func() bool
	// ServesClients is set if Go clients follow the feeds here. They check the positions of their followers themselves.
	ServesClients bool

	// Sharers is the number of servers in this process, which share its file descriptors. Zero means one.
	Sharers int
	// Metrics are served at /metrics, beside those of the port. They are not collected before a scrape.
	Metrics []prometheus.Collector
}

// A Server is the gRPC server and the HTTP server behind one port. It owns their connections, the streams of feeds and
// the queues of webhooks, and leaves the listener and the methods that order requests to its owner. It is safe for
// concurrent use once Register has returned.
//
// The following invariants hold:
//   - A call is admitted before its request is read, and the request counts against a limit while it is handled.
//   - Every queue is bounded. When one is full, the call is refused, the stream is closed or a webhook is dropped.
type Server struct {
	o       Options
	backend Backend
	gate    Gate
	door    Door

	maxMessage int // maxMessage is the size limit for received gRPC messages, in bytes.
	grpc       *grpc.Server
	limiter    *grpclimit.Limiter // limiter bounds the buffers and calls that gRPC holds for connections.
	http       *http.Server
	calls      *runtime.ServeMux // calls translates JSON requests into calls of the services.
	health     *health.Server
	metrics    http.Handler

	hosts     hosts                    // hosts lists the hosts that reply URLs may name.
	ownHosts  atomic.Pointer[[]string] // ownHosts lists the names under which the server may be called.
	poster    *poster
	following *followService
	memory

	scrapes   atomic.Int32           // scrapes is the number of scrapes in progress.
	crossSite atomic.Uint64          // crossSite counts the cross-site requests that were refused.
	changed   wait.Bell              // changed signals that the backend's view or readiness may have changed.
	outage    atomic.Pointer[outage] // outage is nil while the backend is ready.
	streams   sync.WaitGroup         // streams tracks the goroutines that calls start.

	leaving, stopping context.Context //nolint:containedctx // see the methods of the same names
	leave             context.CancelFunc
	endCalls          context.CancelCauseFunc
}

// New creates a server. Of the backend's methods, it calls only Config.
func New(o Options, b Backend) (*Server, error) {
	c := b.Config()
	s := &Server{
		o: o, backend: b, gate: cmp.Or[Gate](o.Gate, noGate{}), door: cmp.Or[Door](o.Door, noDoor{}),
		maxMessage: max(messageBytes, 2*c.MaxBatchBytes),
		health:     health.NewServer(),
		hosts:      replyHosts(c, o.LoopbackReplies),
		poster:     newPoster(c.NetworkTimeout, o.Logger),
		memory:     memory{lobby: lobby{loads: map[*Load]struct{}{}}},
		changed:    wait.NewBell(),
	}
	s.leaving, s.leave = context.WithCancel(context.Background())
	s.stopping, s.endCalls = context.WithCancelCause(context.Background())
	s.following = &followService{s: s}
	s.unpacking = rate.NewLimiter(strangerUnpackRate, s.maxMessage)
	s.ownHosts.Store(new([]string))

	s.limiter = grpclimit.New(s.limiterOptions())
	s.grpc = s.newGRPC()
	s.calls = s.newCalls()
	s.http = &http.Server{
		Handler: httpguard.Linger(s.newHTTPHandler()), ReadHeaderTimeout: headerTimeout, ReadTimeout: requestTimeout,
		WriteTimeout: answerTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeader,
		ConnContext: s.withConn, ErrorLog: slog.NewLogLogger(o.Logger.Handler(), slog.LevelDebug),
	}

	var err error
	s.metrics, err = s.newMetrics()
	return s, err
}

// Register offers the services that handlers implements, over gRPC and as JSON. It must be called once, before the
// server is served. handlers must embed [Queries].
func (s *Server) Register(handlers any) error {
	s.register(&pbftv1.FollowService_ServiceDesc, s.following)
	for _, desc := range []*grpc.ServiceDesc{
		&pbftv1.BackupService_ServiceDesc, &pbftv1.TraceService_ServiceDesc,
		&pbftv1.HandoverService_ServiceDesc, &pbftv1.RehearsalService_ServiceDesc,
	} {
		if reflect.TypeOf(handlers).Implements(reflect.TypeOf(desc.HandlerType).Elem()) {
			s.register(desc, handlers)
		}
	}

	return errors.Join(
		offer(s, handlers, &pbftv1.CompatService_ServiceDesc, pbftv1.RegisterCompatServiceHandlerServer),
		offer(s, handlers, &pbftv1.ClientService_ServiceDesc, pbftv1.RegisterClientServiceHandlerServer),
		offer(s, handlers, &pbftv1.AdminService_ServiceDesc, pbftv1.RegisterAdminServiceHandlerServer),
		offer(s, handlers, &pbftv1.AccessService_ServiceDesc, pbftv1.RegisterAccessServiceHandlerServer),
		offer(s, handlers, &pbftv1.ConfigurationService_ServiceDesc, pbftv1.RegisterConfigurationServiceHandlerServer),
		offer(s, handlers, &pbftv1.ProposalService_ServiceDesc, pbftv1.RegisterProposalServiceHandlerServer),
		offer(s, handlers, &pbftv1.ReceiptService_ServiceDesc, pbftv1.RegisterReceiptServiceHandlerServer),
		offer(s, handlers, &pbftv1.ClusterService_ServiceDesc, pbftv1.RegisterClusterServiceHandlerServer),
		offer(s, handlers, &pbftv1.ReadService_ServiceDesc, pbftv1.RegisterReadServiceHandlerServer),
		s.registerGeneric(),
	)
}

// offer registers a service that has JSON routes, if handlers implements it.
func offer[S any](
	s *Server, handlers any, desc *grpc.ServiceDesc, routes func(context.Context, *runtime.ServeMux, S) error,
) error {
	service, ok := handlers.(S)
	if !ok {
		return nil
	}
	s.register(desc, service)
	return routes(context.Background(), s.calls, service) // Registration does not use the context.
}

// isReplica reports whether the backend is a replica. It always knows the rules in force, and relays no request.
func (s *Server) isReplica() bool { return s.o.Gate != nil }

// serves reports whether the server offers a gRPC method, given its full name.
func (s *Server) serves(method string) bool {
	return s.o.Methods == nil || !strings.HasPrefix(method, "/pbft.") || slices.Contains(s.o.Methods, method)
}

// Queries implements the methods that need nothing but a Backend: reads, proofs, entries and their streams.
type Queries struct {
	pbftv1.UnimplementedClusterServiceServer
	pbftv1.UnimplementedReadServiceServer

	s *Server
}

// Queries returns what the handlers of a server embed.
func (s *Server) Queries() Queries { return Queries{s: s} }

// Servers describes the two servers to whoever owns the port. While they run, changed is called whenever the backend's
// view or readiness may have changed, and several times a second.
func (s *Server) Servers(changed func()) ingress.Servers {
	open, silent := maxConns(openFiles(), max(s.o.Sharers, 1))
	return ingress.Servers{
		ServeGRPC: func(ln net.Listener) error { return s.grpc.Serve(grpcListener{Listener: ln, s: s}) },
		HTTP:      s.http, HangUp: s.limiter.CloseAll, MaxOpen: open, MaxPending: silent,
		Beside: func() error {
			s.watch(changed)
			return nil
		},
	}
}

// MaxMessage returns the size limit for received gRPC messages, in bytes.
func (s *Server) MaxMessage() int { return s.maxMessage }

// Go runs f on a goroutine for which Close waits. f must return once the calls have been ended.
func (s *Server) Go(f func()) { s.streams.Go(f) }

// Leaving ends when the server stops taking calls, and endless streams must end.
func (s *Server) Leaving() context.Context { return s.leaving }

// Stopping ends, with the cause ErrStopping, when the remaining calls must give up.
func (s *Server) Stopping() context.Context { return s.stopping }

// EndCalls ends the streams and the waiting calls.
func (s *Server) EndCalls() {
	s.health.Shutdown()
	s.leave()
	s.endCalls(ErrStopping)
}

// HasPosted reports whether no webhook is queued or being sent.
func (s *Server) HasPosted() bool { return s.poster.idle() }

// Close ends the calls, drops the queued webhooks, and waits for the server's goroutines. It follows Shutdown.
func (s *Server) Close() {
	s.EndCalls()
	s.streams.Wait()
	s.poster.stop()
}

// Shutdown refuses further calls, ends the streams, and waits for the calls in progress. When ctx ends, it closes the
// remaining connections and returns ctx's error.
func (s *Server) Shutdown(ctx context.Context) error {
	// This comes first, because both servers wait for their calls, and a stream would not end by itself.
	s.health.Shutdown()
	s.leave()

	// GracefulStop has no deadline, so it runs in the background, where grpc.Stop can cut it short.
	graceful := make(chan struct{})
	go func() {
		s.grpc.GracefulStop()
		close(graceful)
	}()

	err := s.http.Shutdown(ctx)
	if err != nil {
		_ = s.http.Close()
	}

	select {
	case <-graceful:
	case <-ctx.Done():
		err = ctx.Err()
		s.grpc.Stop()
		<-graceful
	}
	return err
}
