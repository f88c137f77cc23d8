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
	"github.com/pbft-go/pbft/internal/membership"
	"github.com/pbft-go/pbft/server/auth"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/wire"
)

// Handler receives messages of peers.
type Handler interface {
	// Receive is called by the reader of a stream, in the order of the stream; Connect
	// and Bulk have a reader each. If it blocks, only that stream is affected, through
	// back-pressure; it must not block for ever after Stop. bytes is the size of the
	// frame. The handler owns the messages; a body that makes up most of its frame
	// aliases it. They belong to the epoch that the link was made for.
	Receive(from message.ReplicaID, epoch uint64, msgs []message.Message, bytes int)
	// Connected reports that the link to a peer came up, before any of its messages is
	// received, or that it closed, after all of them were.
	Connected(peer message.ReplicaID, up bool)
	// EpochBegan reports that a peer proved a later epoch than that of this replica, which should
	// follow and call SetEpoch. It must not block, and may be called often.
	EpochBegan(m *message.EpochStart)
}

// Options configure a Transport.
type Options struct {
	Config   *config.Config
	Index    int
	Verifier *message.Verifier   // for the epoch of Config
	Epoch    *message.EpochStart // the present epoch, if it began later; or nil
	Limits   message.Limits
	Logger   *slog.Logger
	Addrs    []string           // of the replicas' peer ports, by index; nil: from Cluster
	Key      ed25519.PrivateKey // of this replica, if Config has keys
	Auth     *auth.Auth         // access rights of clients; nil if they have no keys
	Departed []Departed         // former replicas, in addition to those that Cluster knows
	Seed     uint64             // for the simulated loss; 0: random

	// Cluster holds the replica's chain of proofs, and outlives the transport. If it is nil,
	// the transport starts a chain of its own from Config and Epoch.
	Cluster *membership.Keeper

	// ConfigMismatch is called when f+1 peers report the same other configuration
	// digest, so that at least one correct replica runs with other values. differing
	// lists those that the last of these peers reported. It must not block.
	ConfigMismatch func(digest crypto.Digest, differing []string)
}

// Transport holds this replica's links to all peers.
type Transport struct {
	o       Options
	h       Handler
	log     *slog.Logger
	self    message.ReplicaID
	peers   []*peer       // by index; nil for this replica and removed ones
	digest  crypto.Digest // of the configuration
	epoch   atomic.Pointer[epoch]
	leaving atomic.Bool // see Leave
	server  *grpc.Server
	dial    []grpc.DialOption
	accepts credentials.TransportCredentials // for the peer port
	own     tls.Certificate                  // if there are keys

	ctx    context.Context // cancelled by Stop
	cancel context.CancelFunc
	wg     sync.WaitGroup

	lossMu sync.Mutex
	loss   *rand.Rand

	conns     conns
	mismatch  mismatch
	strangers limiter
	gaps      limiter // gaps limits the warnings about proofs that cannot be verified.
	verified  verified
}

// New creates a transport. Serve and Start start it.
func New(o Options, h Handler) (*Transport, error) {
	n := len(o.Config.Nodes)
	if o.Index < 0 || o.Index >= n || n != len(o.Verifier.Members) {
		return nil, fmt.Errorf("transport: index %d, %d replicas, %d members", o.Index, n, len(o.Verifier.Members))
	}
	if o.Cluster == nil {
		c, err := membership.FromFile(o.Config)
		if err != nil {
			return nil, fmt.Errorf("transport: %w", err)
		}
		o.Cluster = membership.NewKeeper(c, o.Verifier.Config, nil)
	}
	if o.Addrs != nil && len(o.Addrs) != n {
		return nil, fmt.Errorf("transport: %d addresses for %d replicas", len(o.Addrs), n)
	}
	if o.Seed == 0 {
		o.Seed = rand.Uint64()
	}
	t := &Transport{
		o: o, h: h, log: o.Logger, self: message.ReplicaID(o.Index), digest: o.Config.Digest(),
		loss:     rand.New(rand.NewPCG(o.Seed, uint64(o.Index))),
		mismatch: mismatch{tell: o.ConfigMismatch, digests: make(map[message.ReplicaID]crypto.Digest)},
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
		}
	}
	if err := t.secure(); err != nil {
		return nil, err
	}
	t.dial = wire.PeerDialOptions(maxReceived(o.Limits))
	serve := wire.PeerServerOptions(maxReceived(o.Limits))
	if o.Config.Keyed() {
		t.dial, serve = append(t.dial, grpc.WithWriteBufferSize(tlsWriteBuffer)), append(serve, grpc.WriteBufferSize(tlsWriteBuffer))
	}
	t.server = grpc.NewServer(append(serve,
		grpc.Creds(t.accepts), grpc.WaitForHandlers(true), grpc.UnknownServiceHandler(t.refuseClients))...)
	pbftv1.RegisterPeerServiceServer(t.server, &service{t: t})
	pbftv1.RegisterProofServiceServer(t.server, &proofService{t: t})
	return t, nil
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

// Serve accepts connections of peers with larger indexes until Stop. It closes ln.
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
	t.followKeeper()
	if !t.o.Config.Signed() {
		return // without administrators the keys never change, so a hello has all that a peer needs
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

// Send queues messages for one peer. It never blocks. Messages are dropped if there is
// no link, and the oldest ones if the queue is full: Status repairs the loss. The
// messages must not be modified afterwards.
func (t *Transport) Send(to message.ReplicaID, msgs ...message.Message) {
	if int(to) >= len(t.peers) {
		return
	}
	for _, m := range msgs {
		t.send(m, t.peers[to])
	}
}

// Vouches reports whether there is a link to a peer that understands Subscribe, Read and Voucher. An earlier
// release would take them for a fault.
func (t *Transport) Vouches(peer int) bool {
	if peer >= len(t.peers) || t.peers[peer] == nil {
		return false
	}
	return t.peers[peer].link.Load() != nil && t.peers[peer].vouches.Load()
}

// Broadcast queues a message for every peer.
func (t *Transport) Broadcast(m message.Message) { t.send(m, t.peers...) }

// send encodes a message once for all of these peers that have a link.
func (t *Transport) send(m message.Message, to ...*peer) {
	var ready message.Message
	var size int
	for _, p := range to {
		if p == nil || p.link.Load() == nil || t.loses() {
			continue
		}
		if ready == nil {
			ready, size = encode(m)
		}
		p.send(ready, size)
	}
}

// PauseRelays drops the relays of a peer unread for a while.
func (t *Transport) PauseRelays(peer message.ReplicaID, d time.Duration) {
	if int(peer) < len(t.peers) && t.peers[peer] != nil {
		t.peers[peer].relaysPaused.Store(time.Now().Add(d).UnixNano())
	}
}

// loses decides whether the simulated network drops a message.
func (t *Transport) loses() bool {
	percent := t.o.Config.LossPercent
	if percent <= 0 {
		return false
	}
	t.lossMu.Lock()
	defer t.lossMu.Unlock()
	return t.loss.Float64()*100 < percent
}

// Peers returns the state of all links, by index, without this replica.
func (t *Transport) Peers() (out []PeerState) {
	for _, p := range t.peers {
		if p != nil {
			out = append(out, p.state())
		}
	}
	return out
}
