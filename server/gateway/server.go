package gateway

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/net/grpclimit"
	"github.com/pbft-go/pbft/internal/net/httpguard"
	"github.com/pbft-go/pbft/internal/net/oneport"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/auth"
)

// messageBytes is the size limit for received gRPC messages, unless max_batch_bytes requires more. It equals gRPC's
// default. Clients put many groups into one message.
const messageBytes = 4 << 20

// Server is a replica's public port. It owns the listener and its connections, the gRPC and HTTP servers, the session
// streams with their reply queues, the callers that are waiting for outcomes, and the webhook queues. It holds no
// replicated state: it gets that from its Backend, and a client that misses a reply asks again.
//
// Each gRPC call and HTTP request runs on its own goroutine. A session stream adds a reader and a sender, a
// follower adds a sender, and each webhook in flight has a worker. Serve also runs two watchers, one for changes in the
// replica's state and one for late reads.
//
// The exported methods may be called from any goroutine, but Serve at most once, and calls of Reconfigure must not
// overlap. The replica's event loop, executor and peer readers call DeliverBlock, DeliverReply, PostReply, Receive,
// ReceiveReads, Linked, Changed and RightsChanged. None of these ever waits for a client or a peer.
//
// There is no lock for the Server as a whole. Its own fields are atomic, or are set before the first connection is
// accepted. Each part has a mutex for its own state:
//   - sessions.mu guards the open streams and the sessions to which they are subscribed.
//   - outbox.mu guards one stream's queue of replies.
//   - collector.mu guards the waiting callers and the replies counted for them.
//   - subscriptions.mu, quorumReads.mu and vouching.mu guard the vouchers that are being collected or issued.
//   - dispenser.mu guards the numbers for callers that bring none.
//   - grpcConn.mu guards the owner of one gRPC connection.
//   - lobby.mu guards strangers' large requests, passes.mu the streams' passes, and poster.mu the webhook queues.
//
// Locks nest in two orders: sessions.mu before subscriptions.mu before outbox.mu, and quorumReads.mu before outbox.mu.
// Backend.Info and Options.Send are called with locks held, so they must not call back into the Server.
//
// The following invariants hold:
//   - A call is admitted before its request is read, and the request counts against a limit while it is handled.
//   - Every queue is bounded. When one is full, the call is refused, the stream is closed or a webhook is dropped.
//   - A unary or JSON caller is given a request's outcome only once f+1 replicas agree on it. A session stream carries
//     this replica's own replies, and its client does the comparing.
//   - If a key loses the right to submit, its streams receive no results of later batches (see RightsChanged).
type Server struct {
	o       Options
	present atomic.Pointer[config.Config] // present is the current configuration. Reconfigure replaces it.
	log     *slog.Logger
	index   int
	cluster crypto.ClusterID

	backend    completeBackend
	hasReplica bool // hasReplica is false if backend is an adapter.
	role       role

	auth     *auth.Auth // auth is nil if clients have no keys.
	tls      tlsPort
	catchUps catchUpLimit
	late     chan struct{} // late holds one token for each delayed error response.
	receipts callRate      // receipts limits the rate at which receipts are signed.

	maxMessage int // maxMessage is the size limit for received gRPC messages, in bytes.
	maxOpen    int // maxOpen is the limit on open connections. Serve sets it.
	grpc       guardedServer
	limiter    *grpclimit.Limiter // limiter bounds the buffers and calls that gRPC holds for connections.
	http       *http.Server
	health     *health.Server

	hosts     hosts                    // hosts lists the hosts that reply URLs may name.
	ownHosts  atomic.Pointer[[]string] // ownHosts lists the names under which the replicas may be called.
	poster    *poster
	collector *collector
	sessions  *sessions

	members       atomic.Pointer[[]int] // members holds the indexes of the replicas that vote.
	vouching      *vouching             // vouching issues vouchers for the clients of other replicas.
	subscriptions *subscriptions        // subscriptions collects vouchers for this replica's clients.
	rollCalls     *rollCalls            // rollCalls collects vouchers for clients that move their stream here.
	reads         *quorumReads
	signing       *signing
	following     *followService
	reservations  reservations
	dispenser     *dispenser
	recent        idempotency.Recent // recent dates the attempts that this server makes for its callers.

	// strictFromEpoch is the epoch before which the application is known not to tell reads from writes.
	strictFromEpoch atomic.Uint64

	memory // The limits on memory are embedded, because most of the package charges something to them.

	passes passes

	metrics   http.Handler
	scrapes   atomic.Int32   // scrapes is the number of scrapes in progress.
	crossSite atomic.Uint64  // crossSite counts the cross-site requests that were refused.
	changed   wait.Bell      // changed signals that the replica's view or readiness may have changed.
	streams   sync.WaitGroup // streams tracks the goroutines that calls start.

	outage atomic.Pointer[outage] // outage is nil while the backend is ready.

	leaving  context.Context // leaving ends when the server stops taking calls, and endless streams must end.
	leave    context.CancelFunc
	stopping chan struct{} // stopping is closed when the remaining calls must give up.
	stopOnce sync.Once
}

// New creates a server; Serve starts it. New does not call the backend.
func New(o Options, b Backend) (*Server, error) {
	log := cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	s := &Server{
		o: o, log: log, index: o.Index, cluster: o.Config.ClusterID, auth: o.Auth,
		hosts:     replyHosts(o.Config),
		poster:    newPoster(o.Config.NetworkTimeout, log),
		collector: newCollector(o.Config.ClusterID, len(o.Config.Nodes), o.Config.NumReplicas()),
		sessions:  &sessions{byKey: map[sessionKey][]subscriber{}, streams: map[*outbox]struct{}{}},
		health:    health.NewServer(),
		changed:   wait.NewBell(),
		stopping:  make(chan struct{}),
		late:      make(chan struct{}, maxLate),
		passes:    passes{all: map[*pass]struct{}{}},
		memory:    memory{lobby: lobby{loads: map[*load]struct{}{}}},
		catchUps:  catchUpLimit{peerRounds: rate.NewLimiter(maxPeerRounds, maxPeerRounds)},
		receipts:  newCallRate(maxReceipts),
	}
	s.leaving, s.leave = context.WithCancel(context.Background())
	s.setBackend(b)
	s.setConfig(o.Config)
	s.members.Store(&[]int{o.Index})

	s.vouching = &vouching{s: s, issuer: newIssuer(), routes: map[sessionKey][]clientRoute{}}
	s.subscriptions = &subscriptions{s: s, byID: map[uint64]*subscription{}}
	s.reads = newQuorumReads(s)
	s.rollCalls = &rollCalls{s: s, byID: map[uint64]*rollCall{}}
	s.following = &followService{s: s}
	s.signing = newSigning(s)
	s.dispenser = s.role.newDispenser()

	if err := s.newGRPC(); err != nil {
		return nil, fmt.Errorf("gateway: %w", err)
	}
	if err := s.tls.setUp(&s.o, log); err != nil {
		return nil, fmt.Errorf("public port: %w", err)
	}

	metrics, err := s.newMetrics(o.Metrics)
	if err != nil {
		return nil, fmt.Errorf("gateway: %w", err)
	}
	s.metrics = metrics

	handler, err := s.newHTTPHandler()
	if err != nil {
		return nil, fmt.Errorf("gateway: %w", err)
	}
	s.http = &http.Server{
		Handler: httpguard.Linger(handler), ReadHeaderTimeout: headerTimeout, ReadTimeout: requestTimeout,
		WriteTimeout: answerTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeader,
		ConnContext: withTokens, ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
	s.role.door().Attach(s.servers())
	return s, nil
}

// config returns the current configuration.
func (s *Server) config() *config.Config { return s.present.Load() }

func (s *Server) setConfig(c *config.Config) {
	s.present.Store(c)
	s.ownHosts.Store(new(ownHosts(c)))
}

// Reconfigure switches to a new epoch, given its configuration, the replicas that vote in it, and this replica's key.
// Connections stay open, and waiting calls keep waiting.
func (s *Server) Reconfigure(c *config.Config, members []int, key ed25519.PrivateKey) error {
	s.setConfig(c)
	s.collector.resize(len(c.Nodes), len(members))
	s.members.Store(&members)

	// Replicas without keys sign with ones that anybody can derive. That still lets them confirm a position.
	if s.tls.own.Load() == nil {
		s.signing.key.Store(new(crypto.DevelopmentSigner(s.cluster, s.index)))
		return nil
	}
	s.signing.key.Store(new(crypto.NewSigner(key)))
	return s.tls.setKey(key, c.Nodes[s.index].Host)
}

// MaxOperationBytes returns the size of the largest operation that a stream accepts. This can be less than the
// configuration allows, because a new epoch may raise max_batch_bytes but cannot raise the message limit of a running
// gRPC server.
func (s *Server) MaxOperationBytes() int { return min(s.config().MaxOperationBytes(), s.maxMessage/2) }

// newGRPC creates the gRPC server and registers the services.
func (s *Server) newGRPC() error {
	s.maxMessage = max(messageBytes, 2*s.config().MaxBatchBytes)
	s.unpacking = rate.NewLimiter(strangerUnpackRate, s.maxMessage)
	s.limiter = grpclimit.New(s.limiterOptions())

	options := wire.ServerOptions(s.maxMessage)
	// A response holds at least one block, which may have many large results. A page of the log holds at least one
	// operation with its result.
	options = append(options, grpc.MaxSendMsgSize(max(outboxBytes+responseBytes, s.maxMessage)))
	options = append(options, grpclimit.ServerOptions()...)
	options = append(options, s.role.door().GRPCOptions()...)
	s.grpc = guardedServer{Server: grpc.NewServer(options...), s: s}

	pbftv1.RegisterCompatServiceServer(s.grpc, api{Server: s})
	pbftv1.RegisterClientServiceServer(s.grpc, api{Server: s})
	pbftv1.RegisterAdminServiceServer(s.grpc, api{Server: s})
	pbftv1.RegisterAccessServiceServer(s.grpc, api{Server: s})
	pbftv1.RegisterBackupServiceServer(s.grpc, api{Server: s})
	pbftv1.RegisterConfigurationServiceServer(s.grpc, api{Server: s})
	pbftv1.RegisterProposalServiceServer(s.grpc, api{Server: s})
	pbftv1.RegisterReceiptServiceServer(s.grpc, api{Server: s})
	pbftv1.RegisterReadServiceServer(s.grpc, api{Server: s})
	pbftv1.RegisterTraceServiceServer(s.grpc, api{Server: s})
	pbftv1.RegisterClusterServiceServer(s.grpc, api{Server: s})
	pbftv1.RegisterFollowServiceServer(s.grpc, s.following)
	handover := &handoverService{s: s}
	pbftv1.RegisterHandoverServiceServer(s.grpc, handover)
	pbftv1.RegisterRehearsalServiceServer(s.grpc, rehearsalService{s: s, handover: handover, trials: newTrialTurns()})
	return s.registerGeneric()
}

// Serve accepts connections on ln until Stop is called, and then closes ln and returns nil. If the listener fails,
// Serve returns the error, and Stop must still be called. Serve must be called at most once.
func (s *Server) Serve(ln net.Listener) error {
	open, silent := s.connLimits()
	s.maxOpen = open

	// One address may take all of the slots for new connections, because a proxy or a busy program opens hundreds at once.
	// Its connections are evicted as soon as another address needs a slot.
	mux := oneport.New(s.watchLimits(ln), oneport.Options{
		MaxOpen: open, Max: silent, MaxSource: silent, Secure: s.tls.handshake, Owner: s.owner(open),
		AcceptFailed: func(err error) {
			s.log.Warn("public port: a connection was not accepted", "addr", ln.Addr().String(), "error", err)
		},
	})

	var wg sync.WaitGroup
	s.startWatchers(&wg)

	failed := make(chan error, 3)
	wg.Go(func() { failed <- s.serveGRPC(mux.GRPC) })
	wg.Go(func() { failed <- s.http.Serve(mux.HTTP) })
	wg.Go(func() { failed <- mux.Serve() })

	var err error
	select {
	case err = <-failed:
	case <-s.leaving.Done():
	}

	// If a server has failed, nobody has called Stop yet, and the watchers would never return.
	if s.leaving.Err() == nil {
		s.endCalls()
	}
	_ = mux.Close() // The first error is the one to report.
	wg.Wait()
	if errors.Is(err, http.ErrServerClosed) || errors.Is(err, grpc.ErrServerStopped) {
		return nil // Stop was called before Serve had started.
	}
	return err
}

// watchLimits returns a listener that logs the connections that a limit closes. Other refusals are left out, because
// every scanner causes them.
func (s *Server) watchLimits(ln net.Listener) net.Listener {
	log := oneport.NewRefusalLog(s.log, time.Minute)
	return &oneport.RefusalListener{Listener: ln, Refused: func(from net.Addr, _ oneport.Refusal, err error) {
		if limit, ok := errors.AsType[*oneport.LimitError](err); ok {
			log.Closed(from, limit)
		}
	}}
}

func (s *Server) serveGRPC(ln net.Listener) error {
	return s.grpc.Serve(grpcListener{Listener: ln, s: s})
}

// startWatchers starts the goroutines that run until the server stops.
func (s *Server) startWatchers(running *sync.WaitGroup) {
	running.Go(s.watch)
	running.Go(s.reads.watch)
}

func (s *Server) connLimits() (open, silent int) {
	return maxConns(openFiles(), max(s.o.ReplicasInProcess, 1))
}

// maxConns derives two limits from the process's file descriptor limit: one for open connections, and one for
// connections that have not sent anything yet. A replica halts if it cannot open its next log segment, so half of the
// descriptors are reserved for the disk, peers and webhooks. The replicas in this process share the other half.
func maxConns(files uint64, replicas int) (open, silent int) {
	share := files / 2 / uint64(replicas)
	silent = int(min(share/5, oneport.DefaultMax))
	open = int(min(share-share/5, oneport.DefaultMaxOpen))
	return max(open, 1), max(silent, 1)
}
