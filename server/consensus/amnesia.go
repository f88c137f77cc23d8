package consensus

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/server/message"
)

// A replica must never vote again once its disk or memory has lost votes that it sent. It
// finds out in two ways (docs/protocol.md section 5.7): its peers report votes that it
// does not know of, or a certificate has a signature that it does not know of.

// recordPeerVotes records the highest vote of each peer when a checkpoint becomes stable. A
// certificate has the signatures of a quorum only. If all replicas restart, these records still
// show a replica whose disk is an old copy that it has voted since (checkForgottenVotes).
func (r *Replica) recordPeerVotes() {
	for i := range r.peers {
		if v := r.peers[i].highestVote; v.N > 0 && i != int(r.c.Self) {
			r.record(Record{Kind: RecSeen, Replica: message.ReplicaID(i), N: v.N, View: v.View, Digest: v.Digest})
		}
	}
}

// noteSigners records that the signers of an epoch's proof have voted. This replica may not have
// received their votes itself, because it was away, had lost its disk, or was no member yet.
func (r *Replica) noteSigners(m *message.EpochStart) {
	for i := range m.Certificate.Votes {
		if signer := m.Certificate.Votes[i].Replica; r.hasVote(signer) && signer != r.c.Self {
			r.notePeerVote(signer, message.PQ{})
		}
	}
}

// hasForgottenVote reports whether a peer holds a vote of this replica that its records
// lack. Then the tail of the log was lost after it had been synced.
func (r *Replica) hasForgottenVote(m *message.Status) bool {
	if m.HighestViewChange > r.views.asked {
		return true
	}
	v := m.HighestVote
	if v.N <= r.h {
		// A certificate may have come before this answer. The replica has not voted since.
		return r.status == message.Starting && v.N > r.restart.highestRecorded
	}
	s := r.peek(v.N)
	known := func(e qEntry) bool { return e.digest == v.Digest && e.view >= v.View }
	return s == nil || !slices.ContainsFunc(s.q, known)
}

// checkForgottenVotes compares what a peer heard from this replica before the restart
// with its records. If f+1 peers, so at least one correct one, heard a vote that the
// records lack, the replica becomes a learner. One liar alone cannot cause that.
func (r *Replica) checkForgottenVotes(p *peer, m *message.Status) {
	if !r.restart.restored || r.status == message.Learner || r.c.N == 1 {
		return
	}
	p.hasForgotten = r.hasForgottenVote(m)
	if r.countPeers(func(p *peer) bool { return p.hasForgotten }) >= r.f+1 {
		r.becomeLearner("peers hold votes of this replica that its disk has lost")
	}
}

// becomeLearner makes this replica a learner for good, since it has forgotten votes. A
// replica that is still asking whether it is new has not voted since, so it records
// nothing and asks again at its next start.
func (r *Replica) becomeLearner(why string) {
	if r.status != message.Starting && !r.restart.undecided || r.restart.restored {
		r.record(Record{Kind: RecLost})
	}
	r.restart.undecided, r.rejoin.lost = false, true
	r.out.LiveGen = max(r.view, r.views.asked) + 2 // no held vote leaves
	r.setStatus(message.Learner, why+": it must not vote again")
}

// checkOwnSignature looks for an own vote in a certificate that this replica does not
// know of. Unlike the reports of peers, its own signature is a proof: its disk, or its
// memory if it keeps no disk, has lost votes. The vote for the epoch's first state does
// not count, since it was given before the epoch.
func (r *Replica) checkOwnSignature(c *message.Certificate) {
	n := c.N()
	if r.hasSigned(c) && n > max(r.ckpt.highestVote, r.c.First) && (r.status != message.Learner || r.restart.undecided) {
		r.becomeLearner(fmt.Sprintf("checkpoint %d is certified with this replica's signature, and it knows of no vote above %d: its disk or memory was lost, or is an old copy", n, r.ckpt.highestVote))
	}
}

// hasSigned reports whether a certificate has a vote of this replica.
func (r *Replica) hasSigned(c *message.Certificate) bool {
	return slices.ContainsFunc(c.Votes, func(v message.Checkpoint) bool { return v.Replica == r.c.Self })
}
