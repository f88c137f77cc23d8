package consensus

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A replica whose disk or memory has lost votes that it sent must not vote again until it has rejoined. It can
// detect the loss in two ways (storage.md sections 5.5 to 5.7): its peers report votes that it has no record
// of, or a certificate carries its signature on a vote that it has no record of.

// recordPeerVotes records each peer's highest vote when a checkpoint becomes stable, because the certificate holds
// the signatures of only a quorum. If a peer later starts from an old copy of its disk, these records show that it
// has voted since the copy was made, even if all replicas have restarted (see checkForgottenVotes).
func (r *Replica) recordPeerVotes() {
	for i := range r.peers {
		if v := r.peers[i].highestVote; v.N > 0 && i != int(r.c.Self) {
			r.record(Record{Kind: RecSeen, Replica: message.ReplicaID(i), N: v.N, View: v.View, Digest: v.Digest})
		}
	}
}

// noteSigners records that the signers of an epoch's proof have voted. This replica may not have received their
// votes itself, because it was down, had lost its disk, or was not yet a member.
func (r *Replica) noteSigners(m *message.EpochStart) {
	for i := range m.Certificate.Votes {
		if signer := m.Certificate.Votes[i].Replica; r.hasVote(signer) && signer != r.c.Self {
			r.notePeerVote(signer, message.PQ{})
		}
	}
}

// hasForgottenVote reports whether a peer holds a vote from this replica that is missing from this replica's
// records. If the peer is correct, the tail of the log was lost after it had been synced.
func (r *Replica) hasForgottenVote(m *message.Status) bool {
	if m.HighestViewChange > r.views.asked {
		return true
	}

	reported := m.HighestVote
	if reported.N <= r.h {
		// A certificate may have moved h past the vote before this answer arrived. A replica that is still starting has
		// cast no new votes, so it can compare the vote with the records that it started from.
		return r.status == message.Starting && reported.N > r.restart.highestRecorded
	}

	// Every Prepare and Commit is for a digest in Q, and Q forgets nothing above h. It keeps only the highest view of
	// each digest, so an entry from a later view accounts for the vote too.
	s := r.peek(reported.N)
	known := func(e qEntry) bool { return e.digest == reported.Digest && e.view >= reported.View }
	return s == nil || !slices.ContainsFunc(s.q, known)
}

// checkForgottenVotes compares this replica's records with the votes that a peer received from it before the
// restart. If f+1 peers, and thus at least one correct peer, hold a vote that the records lack, the replica becomes
// a learner. Faulty replicas alone cannot cause this.
func (r *Replica) checkForgottenVotes(p *peer, m *message.Status) {
	if !r.restart.restored || r.status == message.Learner || r.c.N == 1 {
		return
	}

	p.hasForgotten = r.hasForgottenVote(m)
	if r.countPeers(func(p *peer) bool { return p.hasForgotten }) >= r.f+1 {
		r.becomeLearner("peers hold votes from this replica that are missing from its disk")
	}
}

// becomeLearner stops this replica from voting until it has rejoined, because it has forgotten votes. A replica
// that is still asking whether it is new has not voted since it started, so it records nothing and asks again at
// its next start.
func (r *Replica) becomeLearner(why string) {
	asksIfNew := r.status == message.Starting || r.restart.undecided
	if !asksIfNew || r.restart.restored {
		r.record(Record{Kind: RecLost})
	}

	r.restart.undecided = false
	r.rejoin.lost = true
	r.out.LiveGen = max(r.view, r.views.asked) + 2 // Discard all votes that are still held back.
	r.setStatus(message.Learner, why+": it must not vote until it has rejoined")
}

// checkOwnSignature makes this replica a learner if c contains a vote of its own that it has no record of. Unlike a
// peer's report, the signature is proof that the replica's disk (or its memory, if it has no disk) has lost votes.
// A vote for the epoch's first state does not count, since it was cast before the epoch began.
func (r *Replica) checkOwnSignature(c *message.Certificate) {
	n := c.N()
	forgotten := r.hasSigned(c) && n > max(r.ckpt.highestVote, r.c.First)

	// An undecided learner could still conclude that it is new, so it needs this evidence as much as a voter does.
	alreadyKnown := r.status == message.Learner && !r.restart.undecided
	if forgotten && !alreadyKnown {
		r.becomeLearner(
			fmt.Sprintf("checkpoint %d is certified with this replica's signature, but the replica remembers no vote above "+
				"%d: its disk or memory was lost, or is an old copy",
				n, r.ckpt.highestVote))
	}
}

// hasSigned reports whether c contains a vote from this replica.
func (r *Replica) hasSigned(c *message.Certificate) bool {
	return slices.ContainsFunc(c.Votes, func(v message.Checkpoint) bool { return v.Replica == r.c.Self })
}
