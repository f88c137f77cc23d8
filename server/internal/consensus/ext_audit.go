package consensus

import (
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A replica audits its state by comparing it with the checkpoints that the others sign (docs/recovery.md). If the
// state differs from a certificate, the replica stops executing, discards the state, and fetches a certified one as
// if it had started empty. Meanwhile it keeps voting on the order of batches, which requires no state.

// recentProofs is the number of certified digests that a replica remembers, so that it can check its state even if
// it always executes a few checkpoints behind the others.
const recentProofs = 16

// stateAt is the digest of the state after batch n.
type stateAt struct {
	n      uint64
	digest crypto.Digest
}

// audit is what a replica knows about the correctness of its state. It is kept across epochs.
type audit struct {
	diverged  bool   // diverged is set while the state is known or suspected to be wrong.
	floor     uint64 // floor is the lowest sequence number of a state that may replace the wrong one.
	confirmed uint64 // confirmed is the newest checkpoint at which the state matched a certificate.

	own    stateAt               // own is the last checkpoint that execution has reported.
	proofs [recentProofs]stateAt // proofs holds the latest certified digests, newest first.

	past    past // past guards the state against peers with a different history (ext_survivor.go).
	queried [protocol.MaxReplicas]peerPast
}

// replaced resets the audit once the state at n has replaced this replica's previous state.
func (a *audit) replaced(n uint64) {
	*a = audit{confirmed: n, proofs: a.proofs, past: past{guarded: a.past.guarded}}
}

// A Verdict says what the votes of the other replicas show about this replica's state.
type Verdict struct {
	Diverged  bool   // Diverged is set if the state is wrong, and must be replaced by a certified one.
	Disputed  uint64 // Disputed is a checkpoint for which f+1 other voters signed a different digest, or 0.
	Split     uint64 // Split is a checkpoint that can no longer get a quorum, or 0.
	Confirmed uint64 // Confirmed is the newest checkpoint at which the state matched a certificate.

	// Discard is non-zero once the core has discarded its state. The host must then replace the state with one at this
	// sequence number or later, no matter how far it has executed. Effects.Install follows.
	Discard uint64
}

// Verdict returns the current verdict. It is cheap enough to be called after every input.
func (r *Replica) Verdict() Verdict {
	a := &r.ckpt.audit
	v := Verdict{Diverged: a.diverged, Disputed: r.disputedAt(), Split: r.splitAt(), Confirmed: a.confirmed}

	// discardWrongState resets execSent when it gives the state up.
	if a.diverged && r.execSent == 0 {
		v.Discard = a.floor
	}
	return v
}

// Distrust tells the core that batch n produced different results than it did before a restart. The core treats the
// state as wrong until it has been replaced by a certified state that includes batch n.
func (r *Replica) Distrust(n uint64) {
	r.ckpt.diverged = true
	r.ckpt.floor = max(r.ckpt.floor, n)
}

// disputedAt returns the first checkpoint above the stable one for which f+1 other voters signed a different digest
// than this replica did, or 0 if there is none. One of those voters is correct, so correct replicas disagree.
func (r *Replica) disputedAt() (n uint64) {
	// The checkpoints are kept in a ring, so the first one that is found need not be the lowest.
	for i := range r.ckpt.votes {
		checkpoint := &r.ckpt.votes[i]
		if checkpoint.own == nil || checkpoint.n <= r.ckpt.stable.N() || (n != 0 && checkpoint.n >= n) {
			continue
		}

		others := 0
		for _, m := range checkpoint.votes {
			if m != nil && m.Replica != r.c.Self && m.Digest != checkpoint.own.Digest {
				others++
			}
		}
		if others > r.f {
			n = checkpoint.n
		}
	}
	return n
}

// noteCertificate remembers the digest of the stable checkpoint if it is new, and checks this replica's last
// checkpoint against the remembered digests.
func (r *Replica) noteCertificate() {
	a := &r.ckpt.audit
	stable := r.ckpt.stable
	if stable.N() <= a.proofs[0].n {
		return
	}

	copy(a.proofs[1:], a.proofs[:])
	a.proofs[0] = stateAt{n: stable.N(), digest: stable.Votes[0].Digest}
	r.compareWithCertificate(a.own.n, a.own.digest)
}

// compareWithCertificate compares the digest of this replica's state at n with the certified digest, if that is
// known.
func (r *Replica) compareWithCertificate(n uint64, own crypto.Digest) {
	a := &r.ckpt.audit
	for _, certified := range a.proofs {
		switch {
		case a.diverged || n == 0 || certified.n != n: // There is nothing to learn from this entry.
		case certified.digest == own:
			a.confirmed = max(a.confirmed, n)
		default:
			r.Distrust(n)
			r.doubtPeers() // The fault is this replica's only if the others have executed the same batches.
			r.event(Event{Kind: EvDiverged, N: n,
				Text: fmt.Sprintf("this replica's state after batch %d is %s, but a quorum certified %s",
					n, own.Hex(), certified.digest.Hex())})
		}
	}
}

// discardWrongState discards a wrong state, so that the catch-up logic fetches a certified one.
//
// It first waits for a certificate that covers the last checkpoint this replica has reached. The replica has
// neither signed nor saved any later state, so it never has to contradict itself.
func (r *Replica) discardWrongState() {
	a := &r.ckpt.audit
	if !a.diverged || r.c.N == 1 || r.execSent == 0 {
		return // The state is sound, nobody could supply another one, or it has already been discarded.
	}

	// The host must finish its work on the old state first, or its reports would arrive after the counters were reset.
	if r.execSent != r.lastExec || r.catchUp.installing != 0 {
		return
	}

	floor := max(a.floor, r.ckpt.highestVote, r.lastExec/r.c.Interval*r.c.Interval)
	if r.h < floor {
		return
	}

	// The tail holds the entries just above lastExec, which is about to become 0.
	for i := range r.tail {
		if t := &r.tail[i]; t.n != 0 {
			r.freeSlot(t)
		}
	}

	// From here on, the replica looks like one that has executed nothing. Verdict passes the floor on to the host.
	a.floor = floor
	a.own = stateAt{}
	r.extendPast(message.NDigest{})
	r.execSent = 0
	r.lastExec = 0
	r.catchUp.askAt = 0
	r.epoch.state = nil
	r.startCatchUp()
}
