package epochproof

import (
	"slices"
	"sync"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A Follower keeps a replica's anchor and chain up to date with what its peers report.
// It is not safe for concurrent use, but its forks may be used concurrently with each other.
type Follower struct {
	Anchor Anchor
	Chain  Chain

	// File is the anchor of the replica's configuration file, which may be older or newer than
	// Anchor. It is optional.
	File Anchor

	// Usable, if it is not nil, rejects proofs that the replica could not start an epoch with.
	Usable func(*message.EpochStart) bool

	reports *sync.Map // reports holds a *report for each voter, by its key.
}

// Fork returns a Follower that advances independently of f, but shares its record of what the voters have sent.
func (f *Follower) Fork() *Follower {
	fork := *f
	fork.reports = f.shared()
	return &fork
}

func (f *Follower) shared() *sync.Map {
	if f.reports == nil {
		f.reports = new(sync.Map)
	}
	return f.reports
}

// A report is what one voter has sent over an authenticated connection.
type report struct {
	mu     sync.Mutex
	epoch  uint64 // epoch is the latest epoch that the voter has claimed to know.
	proofs map[crypto.Digest]bool
}

// maxReported bounds the number of proofs that are remembered for each voter.
const maxReported = 1 << 13

// Add records a proof that the replica has made itself, or has read from its own disk.
func (f *Follower) Add(m *message.EpochStart) error {
	if m.Number() > f.Anchor.Epoch {
		next, err := f.Anchor.Enter(m)
		if err != nil {
			return err
		}
		f.Anchor = next
	}
	f.Chain = f.Chain.With(m)
	return nil
}

// Hear processes proofs from a peer, who may be anybody. from is the peer's key. A proof can be accepted in four ways:
//
//   - A proof of a later epoch that the anchor verifies needs no other support.
//   - Any other proof of a later epoch is accepted once a quorum of the voters has sent it. That is how a replica with
//     a new file and an empty disk finds the current epoch.
//   - If the anchor File would accept a proof in one of these two ways, it is enough that f+1 voters have signed or
//     sent it. That is how a replica with old data and a new file catches up when nobody has kept the intermediate
//     proofs.
//   - A proof of an earlier epoch fills a gap in the chain once f+1 voters have sent it. The replica only passes such
//     proofs on, and their receivers verify them.
func (f *Follower) Hear(from crypto.PublicKey, proofs Chain) {
	if f.Usable != nil {
		// A cluster leaves its first settings only once, and checking them is expensive.
		first := slices.IndexFunc(proofs, (*message.EpochStart).NeedsFile)
		proofs = slices.DeleteFunc(slices.Clone(proofs), func(m *message.EpochStart) bool {
			return (m.NeedsFile() && m != proofs[first]) || !f.Usable(m)
		})
	}
	f.follow(proofs)
	f.note(from, proofs)
	if m := f.shown(&f.Anchor, proofs); m != nil && f.Add(m) == nil {
		f.follow(proofs)
	}
	f.followFile(proofs)
	for _, m := range proofs.Until(f.Anchor.Epoch) {
		if !Changes(m) || f.Chain.Has(m.Number()) || f.senders(&f.Anchor, m) < protocol.WeakQuorum(len(f.Anchor.Voters)) {
			continue
		}
		if _, err := f.Anchor.Enter(m); err != nil {
			return // The sender has tampered with its copies.
		}
		f.Chain = f.Chain.With(m)
	}
}

func (f *Follower) follow(proofs Chain) {
	var accepted Chain
	f.Anchor, accepted = f.Anchor.Follow(proofs)
	for _, m := range accepted {
		f.Chain = f.Chain.With(m)
	}
}

// followFile follows the proofs from the keys in the file. The file alone is not enough, because it may be older than
// the anchor, and all its keys may have been retired.
func (f *Follower) followFile(proofs Chain) {
	if len(f.File.Voters) == 0 || sameKeys(f.File.Keys, f.Anchor.Keys) {
		return
	}

	_, believed := f.File.Follow(proofs.After(f.Anchor.Epoch))
	if m := f.shown(&f.File, proofs); m != nil {
		believed = append(believed, m)
	}

	for _, m := range believed {
		next, err := f.Anchor.advance(m, func(before, _ *Anchor) bool {
			return max(f.Anchor.signers(m, before), f.senders(&f.Anchor, m)) >= protocol.WeakQuorum(len(f.Anchor.Voters))
		})
		if err == nil {
			f.Anchor = next
			f.Chain = f.Chain.With(m)
			f.follow(proofs)
			return
		}
	}
}

// shown returns the latest proof of a later epoch that a quorum of a's voters has sent, or nil.
func (f *Follower) shown(a *Anchor, proofs Chain) *message.EpochStart {
	for _, m := range slices.Backward(proofs.After(f.Anchor.Epoch)) {
		if f.senders(a, m) >= a.Quorum {
			return m
		}
	}
	return nil
}

// reportOf returns the report of a voter, or nil if neither the anchor nor the file has the key.
func (f *Follower) reportOf(key crypto.PublicKey) *report {
	if f.Anchor.Voter(key) < 0 && f.File.Voter(key) < 0 {
		return nil
	}
	return f.report(key)
}

func (f *Follower) report(key crypto.PublicKey) *report {
	r, _ := f.shared().LoadOrStore(string(key), &report{proofs: make(map[crypto.Digest]bool)})
	return r.(*report)
}

func (f *Follower) note(from crypto.PublicKey, proofs Chain) {
	r := f.reportOf(from)
	if r == nil {
		return
	}
	for _, m := range proofs {
		digest := m.Digest(f.Anchor.Cluster)
		r.mu.Lock()
		if len(r.proofs) >= maxReported {
			clear(r.proofs)
		}
		r.proofs[digest] = true
		r.epoch = max(r.epoch, m.Number())
		r.mu.Unlock()
	}
}

// HearEpoch records that the holder of a key claims to know an epoch.
func (f *Follower) HearEpoch(from crypto.PublicKey, epoch uint64) {
	if r := f.reportOf(from); r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.epoch = max(r.epoch, epoch)
	}
}

// senders returns the number of a's voters that have sent a proof.
func (f *Follower) senders(a *Anchor, m *message.EpochStart) int {
	digest := m.Digest(f.Anchor.Cluster)
	return f.count(a, func(r *report) bool { return r.proofs[digest] })
}

// Spread reports whether f+1 voters claim to know an epoch. If so, at least one of them is correct, and will
// pass the epoch's proof on to the others.
func (f *Follower) Spread(epoch uint64) bool {
	return f.count(&f.Anchor, func(r *report) bool { return r.epoch >= epoch }) >=
		protocol.WeakQuorum(len(f.Anchor.Voters))
}

func (f *Follower) count(a *Anchor, holds func(*report) bool) (n int) {
	for _, i := range a.Voters {
		r := f.report(a.Keys[i])
		r.mu.Lock()
		if holds(r) {
			n++
		}
		r.mu.Unlock()
	}
	return n
}
