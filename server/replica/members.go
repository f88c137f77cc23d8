package replica

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/server/transport"
)

// Members, their addresses and keys, and the agreed values change with an epoch, while the replica runs
// (docs/protocol.md section 12). The core and the engine change by themselves. Here the links are made
// anew, and the public port goes on with another configuration.

// membership is what holds in the present epoch.
type membership struct {
	cfg      *config.Config
	settings []byte // that it follows from; nil: the configuration file
	members  []int  // the replicas that vote
	departed []transport.Departed
}

// config returns the configuration of the present epoch.
func (r *Replica) config() *config.Config { return r.membership().cfg }

func (r *Replica) members() []int { return r.membership().members }
func (r *Replica) quorum() int    { return protocol.Quorum(len(r.members())) }

func (r *Replica) membership() *membership {
	if m := r.present.Load(); m != nil {
		return m
	}
	return r.first() // the replica is being made
}

// first returns what holds in the epoch of the configuration file.
func (r *Replica) first() *membership {
	return &membership{cfg: r.cfg, members: membersOf(r.cfg, nil)}
}

// membersOf returns the replicas that vote in an epoch.
func membersOf(c *config.Config, e *message.Epoch) (members []int) {
	for i, n := range c.Nodes {
		if !n.Removed && e.Incarnation(i).Number > 0 {
			members = append(members, i)
		}
	}
	return members
}

// leads reports whether this replica is the primary and orders requests.
func (r *Replica) leads() bool {
	all := r.members()
	return len(all) > 1 && r.status.Load() == uint32(message.Normal) && all[protocol.Primary(r.view.Load(), len(all))] == r.o.Index
}

// reconfigure returns the core's configuration for an epoch's settings.
func (r *Replica) reconfigure(settings []byte) (consensus.Config, error) {
	cfg, err := r.file.WithShared(settings)
	if err != nil {
		return consensus.Config{}, err
	}
	key, err := r.keyFor(cfg)
	if err != nil && !cfg.Nodes[r.o.Index].Removed {
		return consensus.Config{}, err
	}
	c := coreConfig(cfg, r.o.Index)
	r.useKey(&c, key)
	c.Reconfigure = r.reconfigure
	return c, nil
}

// useKey makes a core sign with a key; nil: with the development key.
func (r *Replica) useKey(c *consensus.Config, key ed25519.PrivateKey) {
	signer := crypto.DevelopmentSigner(r.cluster, r.o.Index)
	if key != nil {
		signer = crypto.NewSigner(key)
	}
	c.Sign = func(tag crypto.Tag, b []byte) [crypto.SignatureSize]byte { return signer.Sign(r.cluster, tag, b) }
	c.SignGroup = func(signed []byte) []byte {
		sig := request.SignGroup(signer, r.cluster, signed)
		return sig[:]
	}
}

// adoptEpoch takes the configuration of the epoch in which the core is. Only New and the event loop call it.
func (r *Replica) adoptEpoch(e *message.Epoch) error {
	next := r.first()
	next.members = membersOf(next.cfg, e)
	if e != nil && e.Settings != nil {
		cfg, err := r.file.WithShared(e.Settings)
		if err != nil {
			return err
		}
		next = &membership{cfg: cfg, settings: e.Settings, members: membersOf(cfg, e)}
		next.departed = departed(r.present.Load(), cfg)
	}
	if next.cfg.Nodes[r.o.Index].Removed {
		return &RemovedError{r.o.Index, e.Number}
	}
	key, err := r.keyFor(next.cfg)
	if err != nil {
		return err
	}
	r.key = key
	r.present.Store(next)
	return nil
}

// maxDeparted bounds how many earlier replicas are told.
const maxDeparted = 16

// departed returns who was a replica before, or had another key, the latest ones last.
func departed(before *membership, now *config.Config) (all []transport.Departed) {
	if before == nil {
		return nil
	}
	all = slices.Clone(before.departed)
	for i, old := range before.cfg.Nodes {
		if key, err := crypto.ParsePublicKey(old.Key); err == nil {
			all = append(all, transport.Departed{Index: i, Addr: old.PeerAddr(), Key: key})
		}
	}
	all = slices.DeleteFunc(all, func(d transport.Departed) bool {
		return slices.ContainsFunc(now.Nodes, func(n config.Node) bool {
			key, err := crypto.ParsePublicKey(n.Key)
			return err == nil && key.Equal(d.Key)
		})
	})
	return all[max(0, len(all)-maxDeparted):]
}

// RemovedError says that a replica is no member of its cluster any more.
type RemovedError struct {
	Index int
	Epoch uint64
}

func (e *RemovedError) Error() string {
	return fmt.Sprintf("replica %d was removed from its cluster: since epoch %d it has no part in it, and its data may be deleted", e.Index, e.Epoch)
}

// newTransport returns the links of the present epoch.
func (r *Replica) newTransport(start *message.EpochStart) (*transport.Transport, error) {
	cfg := r.config()
	p := params(cfg)
	return transport.New(transport.Options{
		Config: cfg, Index: r.o.Index, Verifier: message.NewVerifier(&p), Epoch: start, Limits: limits(cfg),
		Logger: r.log, Addrs: r.o.PeerAddrs, ConfigMismatch: r.configMismatch, Key: r.key, Auth: r.auth,
		Departed: r.membership().departed,
	}, (*handler)(r))
}

// BeginEpoch moves links, callers and queues to an epoch.
func (e *env) BeginEpoch(m *message.EpochStart) {
	r := (*Replica)(e)
	before := r.present.Load()
	r.epoch.Store(m)
	r.moved.Store(time.Now().UnixNano())
	err := r.adoptEpoch(&m.Epoch)
	if removed, ok := err.(*RemovedError); ok { //nolint:errorlint // adoptEpoch does not wrap it
		err = r.transport.Load().Leave(m)
		r.leave(removed)
	} else if err == nil {
		err = r.enterEpoch(m, before)
	}
	if err != nil {
		r.halt(fmt.Sprintf("epoch %d cannot begin: %v", m.Number(), err))
	}
}

func (r *Replica) enterEpoch(m *message.EpochStart, before *membership) error {
	now := r.present.Load()
	n := len(now.cfg.Nodes)
	r.inbox.grow(n)
	r.exec.grow(n, now.members)
	if err := r.gateway.Reconfigure(now.cfg, now.members, r.key); err != nil {
		return err
	}
	if bytes.Equal(now.settings, before.settings) {
		return r.transport.Load().SetEpoch(m)
	}
	r.log.Info("the configuration has changed", "epoch", m.Number(), "replicas", now.cfg.Present(), "with_a_vote", len(now.members))
	next, err := r.newTransport(m)
	if err != nil {
		return err
	}
	old := r.transport.Swap(next)
	go old.Stop() // its readers may wait for the event loop
	r.serveLinks(next)
	return nil
}

// serveLinks accepts and dials links, until the transport is stopped.
func (r *Replica) serveLinks(t *transport.Transport) {
	ln := r.peerPort.listener()
	r.links.Go(func() {
		if err := t.Serve(ln); err != nil && !errors.Is(err, net.ErrClosed) {
			r.log.Error("peer port", "err", err)
		}
	})
	t.Start()
}

// leave ends this replica's part in the cluster.
func (r *Replica) leave(why *RemovedError) {
	text := why.Error()
	r.reason.Store(&text)
	r.log.Warn("this replica stops: it was removed from the cluster, and its data may be deleted", "epoch", why.Epoch)
	r.leaveOnce.Do(func() { close(r.removed) })
}
