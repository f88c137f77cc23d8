package transport

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/auth"
)

// Handler receives the messages and events of a Transport. Its methods may be called concurrently.
type Handler interface {
	// Receive delivers the messages of one frame. epoch is the epoch of the link that carried them, and bytes is the size
	// of the frame. The handler takes ownership of the messages. A body that makes up most of its frame aliases the
	// frame's buffer.
	//
	// Connect and Bulk each have their own reader, which calls Receive in the order of its stream. If Receive blocks, it
	// applies back-pressure to that stream only. It must not block indefinitely once Stop has been called.
	Receive(from message.ReplicaID, epoch uint64, msgs []message.Message, bytes int)
	// Connected reports that the link to a peer has come up or gone down. It is called before the link's first message is
	// delivered, and again after its last.
	Connected(peer message.ReplicaID, up bool)
	// EpochBegan reports that a peer has proven a later epoch than this replica's. The replica should follow, and then
	// call SetEpoch. EpochBegan must not block, and may be called repeatedly.
	EpochBegan(m *message.EpochStart)
}

// Options configure a Transport.
type Options struct {
	Config   *config.Config
	Index    int
	Verifier *message.Verifier   // verifies signatures in the epoch of Config
	Epoch    *message.EpochStart // proof of the current epoch, or nil if that is the epoch of Config
	Limits   message.Limits
	Logger   *slog.Logger
	Addrs    []string           // addresses of the replicas' peer ports, by index; nil means those in Cluster
	Key      ed25519.PrivateKey // this replica's private key, if Config has keys
	Auth     *auth.Auth         // the clients' access rights; nil if clients have no keys
	Departed []Departed         // former replicas, in addition to those that Cluster knows
	Seed     uint64             // seed for simulated message loss; 0 means a random seed

	// Cluster holds the replica's chain of proofs, and outlives the transport. If it is nil,
	// the transport starts a chain of its own from Config and Epoch.
	Cluster *membership.Keeper

	// Provisional says that the values in Config may belong to another epoch. The hellos then say so too, until the
	// transport has the proof of an epoch.
	Provisional bool

	// Forged, if not nil, is called when a peer sends an invalid signed message, or one in another replica's name. Unlike
	// other refusals, these cannot result from different versions or settings. Forged must not block.
	Forged func(peer int)
	// Banned, if not nil, is called when a peer is banned for sending invalid messages. It must not block.
	Banned func(peer message.ReplicaID)

	// ConfigMismatch, if not nil, is called once f+1 peers report the same configuration digest and it differs from this
	// replica's, which means that at least one correct replica runs with different values. A peer whose hello is
	// provisional counts only if it reports a later seal. ConfigMismatch is called at most once, and must not block.
	ConfigMismatch func(Mismatch)
	// MayAdopt, if not nil, gets the configuration digest in each hello, and reports whether the replica may yet switch
	// to that configuration. The peer then gets no link, and does not count for ConfigMismatch. MayAdopt must not block.
	MayAdopt func(peer int, digest crypto.Digest) bool
}

// A Transport owns this replica's links to its peers, and the gRPC server on the peer port. The set of peers is fixed
// when it is created. Its methods are safe for concurrent use, but Serve and Start must each be called only once.
//
// Each link has a sender and a reader for each of its two streams, and one goroutine that cleans up when it closes. In
// addition, there are two goroutines for each peer that this replica dials and, in a cluster with administrators, one
// for each replica with which it may exchange proofs. Stop waits for all of them.
//
// There is no global lock. Send and Broadcast find a peer's link through an atomic pointer, and then briefly lock its
// router and outbox, so they never wait for the network. peer.mu guards which link holds a peer, and the peer's
// refusals and ban. link.mu guards a link's life cycle. conns, mismatch, seals, verified, votes and the topics have
// their own lock. None of these locks is held while the Handler is called.
//
// The following invariants hold:
//   - A peer has at most one link. A new link starts only after the old one has ended and the Handler has been told so.
//   - A link belongs to one epoch, which both ends confirmed in their hellos. SetEpoch closes the links of the previous
//     epoch.
//   - Messages of one class arrive in the order in which they were queued on a stream, but any of them may be lost.
//     There is no order between the two streams.
//   - Every send queue is bounded, so a slow peer can neither block this replica nor exhaust its memory.
type Transport struct {
	o       Options
	h       Handler
	log     *slog.Logger
	self    message.ReplicaID
	peers   []*peer       // indexed by replica; nil for this replica and for removed ones
	digest  crypto.Digest // digest of the configuration
	epoch   atomic.Pointer[epoch]
	leaving atomic.Bool // set by Leave

	unlinked atomic.Uint64 // a bitmap of the peers to which there is no link

	server      *grpc.Server
	dialOptions []grpc.DialOption
	serverCreds credentials.TransportCredentials // credentials of the peer port
	certificate tls.Certificate                  // this replica's certificate, if the cluster has keys

	ctx    context.Context // cancelled by Stop
	cancel context.CancelFunc
	wg     sync.WaitGroup

	lossMu sync.Mutex
	loss   *rand.Rand

	conns    conns
	mismatch mismatch
	seals    sealClaims
	// strangers limits the log lines about callers that were not identified.
	strangers topic
	gaps      topic // gaps limits the warnings about proofs that cannot be verified.
	verified  verified
	votes     recentVotes
}

// complete checks the options, and fills in the defaults.
func (o *Options) complete() error {
	n := len(o.Config.Nodes)
	if o.Index < 0 || o.Index >= n || n != len(o.Verifier.Members) {
		return fmt.Errorf("transport: index %d does not fit a cluster of %d replicas with %d members",
			o.Index, n, len(o.Verifier.Members))
	}

	if o.Cluster == nil {
		c, err := membership.FromFile(o.Config)
		if err != nil {
			return fmt.Errorf("transport: %w", err)
		}
		o.Cluster = membership.NewKeeper(c, o.Verifier.Config, nil)
	}

	if o.Addrs != nil && len(o.Addrs) != n {
		return fmt.Errorf("transport: there are %d addresses for %d replicas", len(o.Addrs), n)
	}
	if o.Seed == 0 {
		o.Seed = rand.Uint64()
	}
	return nil
}

// New creates a transport. It does nothing until Serve and Start are called.
func New(o Options, h Handler) (*Transport, error) {
	if err := o.complete(); err != nil {
		return nil, err
	}
	n := len(o.Config.Nodes)

	t := &Transport{
		o:        o,
		h:        h,
		log:      o.Logger,
		self:     message.ReplicaID(o.Index),
		digest:   o.Config.Digest(),
		loss:     rand.New(rand.NewPCG(o.Seed, uint64(o.Index))),
		mismatch: mismatch{tell: o.ConfigMismatch, digests: make(map[message.ReplicaID]crypto.Digest)},
		votes:    recentVotes{by: make(map[message.ReplicaID][]message.Checkpoint)},
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.conns.init(t, n)
	t.verified.init(n)

	e, err := t.newEpoch(o.Epoch)
	if err != nil {
		return nil, err
	}
	t.epoch.Store(e)

	t.peers = make([]*peer, n)
	for i, node := range o.Config.Nodes {
		if i != o.Index && !node.Removed {
			t.peers[i] = newPeer(t, message.ReplicaID(i), o.peerAddrs(i))
			t.unlinked.Or(1 << i)
		}
	}

	if err := t.secure(); err != nil {
		return nil, err
	}

	t.setUpGRPC()
	return t, nil
}

// setUpGRPC prepares the options for dialling, and creates the server of the peer port.
func (t *Transport) setUpGRPC() {
	limit := maxReceived(t.o.Limits)
	t.dialOptions = wire.PeerDialOptions(limit)
	serverOptions := wire.PeerServerOptions(limit)
	if t.o.Config.Keyed() {
		t.dialOptions = append(t.dialOptions, grpc.WithWriteBufferSize(tlsWriteBuffer))
		serverOptions = append(serverOptions, grpc.WriteBufferSize(tlsWriteBuffer))
	}

	serverOptions = append(serverOptions,
		grpc.Creds(t.serverCreds),
		grpc.WaitForHandlers(true), // A handler must not start a goroutine once Stop is waiting for them.
		grpc.UnknownServiceHandler(t.refuseClients),
	)
	t.server = grpc.NewServer(serverOptions...)
	pbftv1.RegisterPeerServiceServer(t.server, &service{t: t})
	t.serveProofs()
}

// peerAt returns the peer with the given index. It returns nil for this replica, a removed one or an unknown one.
func (t *Transport) peerAt(index int) *peer {
	if index >= len(t.peers) {
		return nil
	}
	return t.peers[index]
}

// peerAddrs returns the addresses at which to dial a peer, in the order in which to try them.
func (o *Options) peerAddrs(i int) (addrs []string) {
	if o.Addrs != nil {
		return []string{o.Addrs[i]}
	}
	for _, route := range o.Cluster.Cluster().Attempts(i) {
		addrs = append(addrs, route.PeerAddr)
	}
	return addrs
}

// Serve accepts connections from the peers with larger indexes until Stop is called. It closes ln.
func (t *Transport) Serve(ln net.Listener) error {
	err := t.server.Serve(&listener{Listener: ln, conns: &t.conns})
	if errors.Is(err, grpc.ErrServerStopped) {
		return nil
	}
	return err
}

// Start dials the peers with smaller indexes and begins to exchange proofs with all others.
func (t *Transport) Start() {
	for _, p := range t.peers[:t.o.Index] {
		if p != nil && len(p.addrs) > 0 {
			t.wg.Go(p.redial)
		}
	}

	// The keeper outlives the transport, and may already know of a later epoch.
	t.followKeeper()

	if !t.o.Config.Signed() {
		return // Without administrators the keys never change, so a hello carries everything that a peer needs.
	}
	for i := range t.o.Cluster.Cluster().Indexes() {
		if i != t.o.Index {
			t.wg.Go(func() { t.exchangeWith(i) })
		}
	}
}

// Stop closes all links and waits for their goroutines.
func (t *Transport) Stop() {
	t.cancel()
	for _, p := range t.peers {
		if p != nil {
			p.disconnect(errStopping)
		}
	}

	t.server.Stop()
	t.wg.Wait()
}

// Send queues messages for one peer, and never blocks. If there is no link, the messages are dropped. If the queue is
// full, its oldest messages are dropped. Status messages repair either loss. The caller must not modify the messages
// afterwards.
func (t *Transport) Send(to message.ReplicaID, msgs ...message.Message) {
	if int(to) >= len(t.peers) {
		return
	}

	p := t.peers[to]
	for _, m := range msgs {
		t.send(m, p)
	}
}

// Broadcast queues a message for every peer.
func (t *Transport) Broadcast(m message.Message) { t.send(m, t.peers...) }

// send queues a message for each of the given peers that has a link, encoding it only once unless it is abridged.
func (t *Transport) send(m message.Message, to ...*peer) {
	t.votes.note(m)

	var ready message.Message
	var size int
	for _, p := range to {
		if p == nil || p.link.Load() == nil || !p.understands(m) || t.simulatesLoss() {
			continue
		}

		if ready == nil {
			ready, size = encode(m)
		}
		p.send(p.abridge(ready, size))
	}
}

// PauseRelays causes a peer's relays to be dropped unread for the duration d.
func (t *Transport) PauseRelays(peer message.ReplicaID, d time.Duration) {
	if p := t.peerAt(int(peer)); p != nil {
		p.relaysPaused.Store(time.Now().Add(d).UnixNano())
	}
}

// simulatesLoss decides whether the simulated network drops a message.
func (t *Transport) simulatesLoss() bool {
	percent := t.o.Config.LossPercent
	if percent <= 0 {
		return false
	}

	t.lossMu.Lock()
	defer t.lossMu.Unlock()
	return t.loss.Float64()*100 < percent
}

// Peers returns the state of the link to each peer, in order of index. It omits this replica and removed ones.
func (t *Transport) Peers() (out []PeerState) {
	for _, p := range t.peers {
		if p != nil {
			out = append(out, p.state())
		}
	}
	return out
}
