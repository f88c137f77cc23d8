package replica

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/history/evidence"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/transport"
)

// The members, their addresses and keys, and the agreed values can change with each epoch while the replica is running
// (epochs.md section 12). The core and the engine switch over by themselves. This file replaces the links and
// reconfigures the public port.

// An epochConfig is the configuration of the epoch that the core is in.
type epochConfig struct {
	epoch    uint64
	cfg      *config.Config
	settings []byte // settings is the encoded form of cfg, or nil before the cluster's first change.
	members  []int  // members lists the replicas that vote.
}

// config returns the configuration of the current epoch.
func (r *Replica) config() *config.Config { return r.epochConfig().cfg }

func (r *Replica) members() []int { return r.epochConfig().members }
func (r *Replica) quorum() int    { return protocol.Quorum(len(r.members())) }

func (r *Replica) epochConfig() *epochConfig {
	if m := r.present.Load(); m != nil {
		return m
	}
	return r.first() // New has not finished yet
}

// first returns the configuration of the epoch that the data began with.
func (r *Replica) first() *epochConfig {
	return &epochConfig{epoch: r.cfg.Epoch, cfg: r.cfg, members: setup.Members(r.cfg, nil)}
}

// leads reports whether this replica is the active primary of a cluster with more than one member.
func (r *Replica) leads() bool {
	all := r.members()
	return len(all) > 1 && r.status.Load() == uint32(message.Normal) &&
		all[protocol.Primary(r.view.Load(), len(all))] == r.o.Index
}

// reconfigure returns the core's configuration for an epoch's settings.
//
// The replica need not have that epoch's private key, because it may merely be passing through the epoch as it replays
// its log, long after the key was destroyed. Without the key it has no links, and so it never votes.
func (r *Replica) reconfigure(settings []byte) (consensus.Config, error) {
	cfg, err := r.cfg.WithShared(settings)
	if err != nil {
		return consensus.Config{}, err
	}

	key := r.key
	if r.o.Index < len(cfg.Nodes) {
		if own, err := r.keyFor(cfg); err == nil {
			key = own
		}
	}

	c := setup.Core(cfg, r.o.Index)
	r.useKey(&c, key)
	c.Reconfigure = r.reconfigure
	return c, nil
}

// adoptEpoch switches to the configuration and key of the epoch that the core is in. If this process has no part in
// that epoch, it returns a departure instead. start is nil for the epoch that the data began with. Only New and the
// event loop call it.
func (r *Replica) adoptEpoch(start *message.EpochStart) (*departure, error) {
	next := r.first()
	if start != nil {
		if err := r.known.Add(start); err != nil {
			return nil, err
		}

		next.settings = start.Epoch.Settings
		if next.settings != nil {
			var err error
			next.cfg, err = r.cfg.WithShared(next.settings)
			if err != nil {
				return nil, err
			}
		}
		next.members = setup.Members(next.cfg, &start.Epoch)
		next.epoch = start.Number()

		if d := r.departureFrom(next.cfg, next.epoch); d != nil {
			return d, nil
		}
	}

	if err := r.checkSupport(next.cfg); err != nil {
		return nil, err
	}

	// The key may have been changed while the replica was down. If it refused to start, it would never learn of the
	// epoch to which its new key belongs.
	key, err := r.keyFor(next.cfg)
	switch {
	case err == nil:
	case r.mayBeLaterKey(key):
		r.log.Info("this replica's key does not match its current epoch, so it asks its peers for a later epoch",
			"epoch", next.epoch, "err", err)
	default:
		return nil, err
	}

	r.key = key
	r.present.Store(next)
	return nil, nil
}

// newTransport creates a transport for the current epoch.
func (r *Replica) newTransport(start *message.EpochStart) (*transport.Transport, error) {
	cfg := r.config()
	p := setup.Params(cfg)
	o := transport.Options{
		Config: cfg, Index: r.o.Index, Verifier: message.NewVerifier(&p), Epoch: start, Limits: setup.Limits(cfg),
		Logger: r.log, Addrs: r.o.PeerAddrs, ConfigMismatch: r.configMismatch, Key: r.key, Auth: r.auth,
		Cluster: r.known, Forged: func(peer int) { r.noteDissent(memberOf(cfg, peer), evidence.Messages) },
		Banned: (*handler)(r).banned, MayAdopt: r.hasOlderRules, Provisional: r.provisional,
	}
	return transport.New(o, (*handler)(r))
}

// BeginEpoch switches the links, the gateway and the queues to a new epoch.
func (e *env) BeginEpoch(start *message.EpochStart) {
	r := (*Replica)(e)
	before := r.epochConfig()
	r.moved.Store(time.Now().UnixNano())

	// The epoch is published after its configuration, so that Info does not pair it with the previous members.
	departed, err := r.adoptEpoch(start)
	r.epoch.Store(start)
	r.watchEpoch(before.cfg)
	switch {
	case departed != nil:
		err = r.leave(start, departed)
	case err == nil:
		err = r.enterEpoch(start, before)
	}

	if err != nil {
		r.halt(fmt.Sprintf("epoch %d cannot begin: %v", start.Number(), err))
	}
}

func (r *Replica) enterEpoch(start *message.EpochStart, before *epochConfig) error {
	// The queues must have room for new replicas before any link can deliver their messages.
	now := r.present.Load()
	n := len(now.cfg.Nodes)
	r.inbox.grow(n)
	r.exec.grow(n, now.members)
	if err := r.gateway.Reconfigure(now.cfg, now.members, r.key); err != nil {
		return err
	}

	// A transport is built for one configuration. It can move on to a later epoch, but new settings need a new one.
	if bytes.Equal(now.settings, before.settings) {
		return r.transport.Load().SetEpoch(start)
	}
	r.log.Info("the configuration has changed",
		"epoch", start.Number(), "replicas", now.cfg.NumReplicas(), "with_a_vote", len(now.members))
	next, err := r.newTransport(start)
	if err != nil {
		return err
	}

	// The old transport stops in the background, because its readers may be waiting for this very event loop.
	old := r.transport.Swap(next)
	r.links.Go(old.Stop)
	r.serveLinks(next)
	return nil
}

// serveLinks makes a transport accept and dial links in the background until it is stopped.
func (r *Replica) serveLinks(t *transport.Transport) {
	ln := r.peerPort.listener()
	r.links.Go(func() {
		if err := t.Serve(ln); err != nil && !errors.Is(err, net.ErrClosed) {
			r.log.Error("the peer port has stopped accepting links", "err", err)
		}
	})
	t.Start()
}
