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

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/net/oneport"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/server/internal/auth"
)

// Server is a replica's public port. It owns the listener and its connections, the session streams with their reply
// queues, and the callers that are waiting for outcomes. It holds no replicated state: it gets that from its Backend,
// and a client that misses a reply asks again.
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
//   - passes.mu guards the streams' passes.
//
// Locks nest in two orders: sessions.mu before subscriptions.mu before outbox.mu, and quorumReads.mu before outbox.mu.
// Backend.Info and Options.Send are called with locks held, so they must not call back into the Server.
//
// The following invariants hold:
//   - Every queue is bounded. When one is full, the call is refused or the stream is closed.
//   - A unary or JSON caller is given a request's outcome only once f+1 replicas agree on it. A session stream carries
//     this replica's own replies, and its client does the comparing.
//   - If a key loses the right to submit, its streams receive no results of later batches (see RightsChanged).
type Server struct {
	o       Options
	present atomic.Pointer[config.Config] // present is the current configuration. Reconfigure replaces it.
	log     *slog.Logger
	index   int
	cluster crypto.ClusterID
	backend Backend
	port    *api.Server // port admits the calls, and passes them to the handlers.

	auth     *auth.Auth // auth is nil if clients have no keys.
	tls      tlsPort
	catchUps catchUpLimit
	late     chan struct{} // late holds one token for each delayed error response.
	receipts callRate      // receipts limits the rate at which receipts are signed.
	maxOpen  int           // maxOpen is the limit on open connections. Serve sets it.
	passes   passes

	collector    *collector
	reservations reservations
	dispenser    *dispenser
	recent       idempotency.Recent // recent dates the attempts that this server makes for its callers.
	// strictFromEpoch is the epoch before which the application is known not to tell reads from writes.
	strictFromEpoch atomic.Uint64

	sessions        *sessions
	replies         atomic.Int64 // replies is the size of the replies queued for known clients, in bytes.
	strangerReplies atomic.Int64 // strangerReplies is the size of the replies queued for strangers, in bytes.
	kept            atomic.Int64 // kept is the size of the receive buffers that streams reuse, in bytes.

	members       atomic.Pointer[[]int] // members holds the indexes of the replicas that vote.
	vouching      *vouching             // vouching issues vouchers for the clients of other replicas.
	subscriptions *subscriptions        // subscriptions collects vouchers for this replica's clients.
	rollCalls     *rollCalls            // rollCalls collects vouchers for clients that move their stream here.
	reads         *quorumReads
	signing       *signing
}

// New creates a server; Serve starts it. New does not call the backend.
func New(o Options, b Backend) (*Server, error) {
	s := &Server{
		o: o, log: cmp.Or(o.Logger, slog.New(slog.DiscardHandler)), index: o.Index, cluster: o.Config.ClusterID,
		backend: b, auth: o.Auth,
		collector: newCollector(o.Config.ClusterID, len(o.Config.Nodes), o.Config.NumReplicas()),
		sessions:  &sessions{byKey: map[sessionKey][]subscriber{}, streams: map[*outbox]struct{}{}},
		late:      make(chan struct{}, maxLate),
		passes:    passes{all: map[*pass]struct{}{}},
		catchUps:  catchUpLimit{peerRounds: rate.NewLimiter(maxPeerRounds, maxPeerRounds)},
		receipts:  newCallRate(maxReceipts),
	}

	s.present.Store(o.Config)
	s.members.Store(&[]int{o.Index})
	s.vouching = &vouching{s: s, issuer: newIssuer(), routes: map[sessionKey][]clientRoute{}}
	s.subscriptions = &subscriptions{s: s, byID: map[uint64]*subscription{}}
	s.reads = newQuorumReads(s)
	s.rollCalls = &rollCalls{s: s, byID: map[uint64]*rollCall{}}
	s.signing = newSigning(s)
	s.dispenser = s.newDispenser()

	if err := s.tls.setUp(&s.o, s.log); err != nil {
		return nil, fmt.Errorf("public port: %w", err)
	}
	if err := s.openPort(); err != nil {
		return nil, fmt.Errorf("gateway: %w", err)
	}
	return s, nil
}

// config returns the current configuration.
func (s *Server) config() *config.Config { return s.present.Load() }

func (s *Server) setConfig(c *config.Config) {
	s.present.Store(c)

	var hosts []string
	for _, n := range c.Nodes {
		hosts = append(hosts, n.Host)
	}
	s.port.SetHosts(c, hosts...)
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
func (s *Server) MaxOperationBytes() int {
	return min(s.config().MaxOperationBytes(), s.port.MaxMessage()/2)
}

// Serve accepts connections on ln until Stop is called, and then closes ln and returns nil. If the listener fails,
// Serve returns the error, and Stop must still be called. Serve must be called at most once.
func (s *Server) Serve(ln net.Listener) error {
	servers := s.port.Servers(s.announce)
	open, silent := servers.MaxOpen, servers.MaxPending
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
	wg.Go(func() { _ = servers.Beside() }) // It never fails.
	wg.Go(s.reads.watch)

	failed := make(chan error, 3)
	wg.Go(func() { failed <- servers.ServeGRPC(mux.GRPC) })
	wg.Go(func() { failed <- servers.HTTP.Serve(mux.HTTP) })
	wg.Go(func() { failed <- mux.Serve() })

	var err error
	select {
	case err = <-failed:
	case <-s.port.Leaving().Done():
	}

	// If a server has failed, nobody has called Stop yet, and the watchers would never return.
	if s.port.Leaving().Err() == nil {
		s.port.EndCalls()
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

// Changed reports that the replica's view or readiness may have changed. It never blocks.
func (s *Server) Changed() { s.port.Changed() }

// announce tells the streams of any change in the replica's view or in their clients' rights.
func (s *Server) announce() {
	s.RightsChanged()
	s.sessions.announce(s.backend.Info())
}

// Stop shuts the port down gracefully. Calls that wait for an outcome end with an error at once, because the other
// replicas go on with their requests. When ctx ends, Stop closes the remaining connections and returns ctx's error.
func (s *Server) Stop(ctx context.Context) error {
	s.port.EndCalls()
	defer s.port.Close()
	return s.port.Shutdown(ctx)
}
