package membership

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A Keeper holds the Cluster of a running replica, and advances it with the replica's own
// proofs and with those of its peers. It is safe for concurrent use. The Keeper may be ahead
// of the replica's core, which enters an epoch only once the proof is in its log.
//
// Anybody may deliver proofs, and the event loop must never wait for them. They are therefore examined on a fork of the
// follower, and the lock is taken only to publish a proof that has been accepted.
type Keeper struct {
	cluster atomic.Pointer[Cluster]
	store   func(epochproof.Chain)

	mu       sync.Mutex // mu serialises the calls of publish.
	follower atomic.Pointer[epochproof.Follower]
}

// NewKeeper returns a Keeper that starts from c. first is the digest of the agreed values with which the replica's data
// directory was created. If store is not nil, it is called whenever the chain gains a proof that changes the settings
// or the voters, before anybody else can see that proof.
func NewKeeper(c *Cluster, first crypto.Digest, store func(epochproof.Chain)) *Keeper {
	k := &Keeper{store: store}
	f := epochproof.Follower{Anchor: c.anchor, Chain: c.chain, Usable: usableWith(c.anchor.Cluster, first)}
	if file, err := FromReplicas(c.anchor.Cluster, c.file); err == nil { // The keys of a parsed file are valid.
		f.File = file.anchor
	}
	k.follower.Store(f.Fork())
	k.cluster.Store(c)
	return k
}

// usableWith returns a function that checks the parts of a proof that no signature covers, so that a faulty
// peer cannot pass on a genuine proof in a form that would halt the replica.
func usableWith(id crypto.ClusterID, first crypto.Digest) func(*message.EpochStart) bool {
	return func(m *message.EpochStart) bool {
		if m.NeedsFile() { // The state holds only a digest of these settings, which does not cover the addresses.
			_, err := config.ParseShared(id, m.File)
			return err == nil
		}
		return m.Epoch.Settings != nil || m.Epoch.Config == first
	}
}

// Cluster returns what the replica knows now.
func (k *Keeper) Cluster() *Cluster { return k.cluster.Load() }

// Add records a proof that the replica has made itself, or has read from its log.
func (k *Keeper) Add(m *message.EpochStart) (err error) {
	k.update(func(f *epochproof.Follower) { err = f.Add(m) })
	return err
}

// Hear processes the proofs that a peer has sent, as described at epochproof.Follower.Hear. from is the peer's key, and
// epoch is the latest epoch that the peer claims to know.
func (k *Keeper) Hear(from crypto.PublicKey, epoch uint64, proofs epochproof.Chain) {
	k.update(func(f *epochproof.Follower) {
		f.Hear(from, proofs)
		f.HearEpoch(from, epoch)
	})
}

// Spread reports whether f+1 of the current voters claim to know an epoch.
func (k *Keeper) Spread(epoch uint64) bool { return k.follower.Load().Spread(epoch) }

// update applies a change to the latest follower until it has no further effect, so that it takes into account whatever
// concurrent calls have learned. Only an accepted proof causes another round.
func (k *Keeper) update(change func(*epochproof.Follower)) {
	for {
		old := k.follower.Load()
		next := old.Fork()
		change(next)
		if !slices.Equal(next.Chain, old.Chain) {
			k.publish(old, next)
		}
		if k.follower.Load() == old {
			return
		}
	}
}

// publish replaces old with next, unless old has been replaced already. It first stores the chain if necessary.
func (k *Keeper) publish(old, next *epochproof.Follower) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.follower.Load() != old {
		return
	}
	gained := func(m *message.EpochStart) bool { return epochproof.Changes(m) && !old.Chain.Has(m.Number()) }
	if k.store != nil && slices.ContainsFunc(next.Chain, gained) {
		k.store(next.Chain)
	}
	k.cluster.Store(k.Cluster().with(next.Anchor, next.Chain))
	k.follower.Store(next)
}
