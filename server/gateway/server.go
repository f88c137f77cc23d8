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
	"github.com/pbft-go/pbft/internal/identity"
	"github.com/pbft-go/pbft/server/auth"
	"github.com/pbft-go/pbft/wire"
	"github.com/pbft-go/pbft/wire/oneport"
)

// messageBytes is the size limit of received gRPC messages, unless max_batch_bytes
// needs more. It is gRPC's default; clients put many groups into one message.
const messageBytes = 4 << 20

// maxPendingPerSource bounds the connections from one address that have not begun a request yet. It
// leaves room for the burst of handshakes that identity.Throttle allows.
const maxPendingPerSource = 128

// Server is a replica's public port.
type Server struct {
	rechecks   atomic.Int32  // rechecks is the number of refusals that wait in catchUp.
	peerRounds *rate.Limiter // peerRounds limits how often catchUp asks the peers.

	o       Options
	present atomic.Pointer[config.Config] // what Reconfigure was called with last
	backend Backend
	log     *slog.Logger
	index   int
	cluster crypto.ClusterID

	auth      *auth.Auth                            // nil: clients have no keys
	handshake func(net.Conn) (net.Conn, error)      // of TLS; nil: the port speaks plaintext
	own       atomic.Pointer[identity.Certificates] // with the replica's key
	late      chan struct{}                         // one token per delayed error response
	receipts  *turns                                // of signed ones
	lastRead  atomic.Uint64                         // see nextRead

	maxMessage int // that grpc receives
	maxOpen    int // connections
	grpc       guardedServer
	http       *http.Server
	health     *health.Server

	hosts     hosts                 // of reply URLs
	ownHosts  atomic.Pointer[hosts] // by which browsers know the replicas, beside IP addresses
	poster    *poster
	collector *collector
	sessions  *sessions

	members       atomic.Pointer[[]int] // the replicas that vote
	vouching      *vouching             // for the clients of other replicas
	subscriptions *subscriptions        // to their vouchers, for the clients of this one
	reads         *quorumReads

	accounts        accounts
	passes          passes
	lobby           lobby
	unpacking       *rate.Limiter // bytes that are unpacked for strangers
	strangerReplies atomic.Int64  // queued replies of strangers' streams

	metrics          http.Handler
	scrapes          atomic.Int32   // in progress
	bodies           atomic.Int64   // bytes of request bodies held
	replies          atomic.Int64   // queued replies of all session streams
	kept             atomic.Int64   // receive buffers that session streams reuse
	recvLimit        recvLimit      // received gRPC data that no call has read
	crossSite        atomic.Uint64  // cross-site requests refused
	handshakesDone   atomic.Uint64  // TLS handshakes completed
	handshakesFailed atomic.Uint64  // TLS handshakes failed
	changed          chan struct{}  // the replica's view or readiness may have changed
	streams          sync.WaitGroup // readers and senders of session streams
	stopping         chan struct{}
	stopOnce         sync.Once
}

// New creates a server; Serve starts it. New does not call the backend.
func New(o Options, b Backend) (*Server, error) {
	log := cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	s := &Server{
		o: o, backend: b, log: log, index: o.Index, cluster: o.Config.ClusterID, auth: o.Auth,
		hosts:     newHosts(o.Config, o.Config.AllowReplyHosts),
		poster:    newPoster(o.Config.NetworkTimeout, log),
		collector: newCollector(o.Config.ClusterID, len(o.Config.Nodes), o.Config.Present()),
		sessions:  &sessions{byKey: map[sessionKey][]subscriber{}, streams: map[*outbox]struct{}{}},
		health:    health.NewServer(),
		changed:   make(chan struct{}, 1),
		stopping:  make(chan struct{}),
		late:      make(chan struct{}, maxLate),
		passes:    passes{all: map[*pass]struct{}{}},
		lobby:     lobby{loads: map[*load]struct{}{}},
		receipts:  newTurns(maxReceipts),

		peerRounds: rate.NewLimiter(maxPeerRounds, maxPeerRounds),

		recvLimit: recvLimit{conns: make(map[*recvConn]struct{})},
	}
	s.setConfig(o.Config)
	s.members.Store(&[]int{o.Index})
	s.vouching, s.subscriptions, s.reads = newVouching(s), newSubscriptions(s), newQuorumReads(s)
	s.lastRead.Store(uint64(time.Now().UnixMicro()))
	if err := s.newGRPC(); err != nil {
		return nil, fmt.Errorf("gateway: %w", err)
	}
	var err error
	if s.handshake, err = s.secure(); err != nil {
		return nil, fmt.Errorf("public port: %w", err)
	}
	if s.metrics, err = s.newMetrics(o.Metrics); err != nil {
		return nil, fmt.Errorf("gateway: %w", err)
	}
	handler, err := s.newHTTPHandler()
	if err != nil {
		return nil, fmt.Errorf("gateway: %w", err)
	}
	s.http = &http.Server{
		Handler: handler, ReadHeaderTimeout: headerTimeout, ReadTimeout: requestTimeout,
		WriteTimeout: answerTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeader,
		ConnContext: withTokens, ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
	return s, nil
}

// config returns the present configuration.
func (s *Server) config() *config.Config { return s.present.Load() }

func (s *Server) setConfig(c *config.Config) {
	own := newHosts(c, c.PublicHosts)
	for _, n := range c.Nodes {
		if !n.Removed {
			own[hostKey(n.Host)] = true
		}
	}
	s.present.Store(c)
	s.ownHosts.Store(&own)
}

// Reconfigure takes the configuration of an epoch that began, the replicas that vote in it, and
// this replica's key. Connections stay, and so do calls that wait.
func (s *Server) Reconfigure(c *config.Config, members []int, key ed25519.PrivateKey) error {
	s.setConfig(c)
	s.collector.resize(len(c.Nodes), len(members))
	s.members.Store(&members)
	if s.own.Load() == nil {
		return nil
	}
	return s.setKey(key, c.Nodes[s.index].Host)
}

// MaxOperationBytes returns the size of the largest operation on a stream. An epoch may raise max_batch_bytes,
// but not the limit of a running gRPC server.
func (s *Server) MaxOperationBytes() int { return min(s.config().MaxOperationBytes(), s.maxMessage/2) }

// newGRPC registers the services.
func (s *Server) newGRPC() error {
	s.maxMessage = max(messageBytes, 2*s.config().MaxBatchBytes)
	s.unpacking = rate.NewLimiter(strangerUnpackRate, s.maxMessage)
	s.recvLimit.setLimits(s.lobbyBytes())
	options := wire.ServerOptions(s.maxMessage)
	// A response holds at least one block, which may have many large results.
	options = append(options, grpc.MaxSendMsgSize(outboxBytes+responseBytes), grpc.InTapHandle(countCall),
		grpc.StatsHandler(sendStats{}),
		grpc.RPCDecompressor(leavePacked{})) //nolint:staticcheck // its successor would affect the whole process
	if s.o.Key != nil {
		options = append(options, grpc.ReadBufferSize(0)) // TLS has a buffer of its own
	}
	s.grpc = guardedServer{grpc.NewServer(options...), s}
	pbftv1.RegisterCompatServiceServer(s.grpc, api{Server: s})
	pbftv1.RegisterClientServiceServer(s.grpc, api{Server: s})
	pbftv1.RegisterAdminServiceServer(s.grpc, api{Server: s})
	pbftv1.RegisterAccessServiceServer(s.grpc, api{Server: s})
	pbftv1.RegisterBackupServiceServer(s.grpc, api{Server: s})
	pbftv1.RegisterConfigurationServiceServer(s.grpc, api{Server: s})
	pbftv1.RegisterProposalServiceServer(s.grpc, api{Server: s})
	pbftv1.RegisterReceiptServiceServer(s.grpc, api{Server: s})
	pbftv1.RegisterReadServiceServer(s.grpc, api{Server: s})
	pbftv1.RegisterHandoverServiceServer(s.grpc, &handoverService{s: s})
	return s.registerGeneric()
}

// Serve serves ln, which it closes, until Stop is called; then it returns nil. If the
// listener fails, it returns the error, and Stop must still be called. Serve must be
// called at most once.
func (s *Server) Serve(ln net.Listener) error {
	open, silent := maxConns(openFiles(), max(s.o.Together, 1))
	s.maxOpen = open
	mux := oneport.New(ln, oneport.Options{
		MaxOpen: open, Max: silent, MaxSource: maxPendingPerSource, Secure: s.handshake, Owner: s.owner(open),
		AcceptFailed: func(err error) {
			s.log.Warn("public port: a connection was not accepted", "addr", ln.Addr().String(), "error", err)
		},
	})
	var wg sync.WaitGroup
	wg.Go(s.watch)
	wg.Go(s.reads.watch)
	failed := make(chan error, 3)
	wg.Go(func() { failed <- s.grpc.Serve(&recvListener{mux.GRPC, s}) })
	wg.Go(func() { failed <- s.http.Serve(mux.HTTP) })
	wg.Go(func() { failed <- mux.Serve() })
	var err error
	select {
	case err = <-failed:
	case <-s.stopping:
	}
	s.beginStop()
	_ = mux.Close() // the first error is the one to report
	wg.Wait()
	if errors.Is(err, http.ErrServerClosed) || errors.Is(err, grpc.ErrServerStopped) {
		return nil // Stop was called before Serve had started
	}
	return err
}

// beginStop ends session streams and waiting calls.
func (s *Server) beginStop() {
	s.stopOnce.Do(func() {
		s.health.Shutdown()
		close(s.stopping)
	})
}

// Stop shuts the port down gracefully. Calls that wait for an outcome end with an
// error. When ctx ends, Stop closes the remaining connections and returns ctx's error.
func (s *Server) Stop(ctx context.Context) error {
	s.beginStop()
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
	s.streams.Wait()
	s.poster.stop()
	return err
}

// maxConns derives the limits for open connections, and for those that have not sent
// anything yet, from the process's file descriptor limit. A replica halts if it cannot
// open its next log segment, so half of the descriptors are reserved for the disk,
// peers and webhooks. The replicas in this process share the other half.
func maxConns(files uint64, replicas int) (open, silent int) {
	share := files / 2 / uint64(replicas)
	silent = int(min(share/5, oneport.DefaultMax))
	open = int(min(share-share/5, oneport.DefaultMaxOpen))
	return max(open, 1), max(silent, 1)
}
