package consensus

import "github.com/pbft-go/pbft/internal/protocol/message"

// This file sends and receives Pace messages, which carry accusations, the backups' reach, and trials of the links.

// isOtherVoter reports whether replica i is a peer that has a vote.
func (r *Replica) isOtherVoter(i int) bool { return i != int(r.c.Self) && r.peers[i].votes }

// sendPace adds this replica's current opinion of the primary to m, and sends it.
func (r *Replica) sendPace(to int, m message.Pace) {
	m.View = r.views.asked
	m.Slow = r.takesPart() && r.accuses()

	if leads := r.normal() && r.isPrimary(); !leads {
		m.Reach, _ = r.measuredReach()
	}

	r.send(to, &m)
}

// broadcastPace sends m to every voting peer.
func (r *Replica) broadcastPace(m message.Pace) {
	for _, i := range r.members {
		if r.isOtherVoter(i) {
			r.sendPace(i, m)
		}
	}
}

// onPace handles a Pace, which carries the peer's opinion of the primary, and perhaps a query or an answer.
func (r *Replica) onPace(from message.ReplicaID, m *message.Pace) {
	sender := int(from)
	peer := &r.peers[from].pace

	if m.Ask != 0 && m.Trial > 0 && r.hasVote(r.c.Self) {
		r.answerTrial(sender, m)
	}

	// Each Pace replaces the peer's previous opinion, so one without an accusation is a withdrawal. An answer with
	// padding is the exception, because a newer opinion may have overtaken it.
	if len(m.Padding) == 0 {
		peer.reach = m.Reach
		peer.reachAt = r.tick
		r.peers[sender].accusation.stands = false
		if m.Slow {
			r.peers[sender].accusation = accusation{gen: m.View + 1, at: r.tick, stands: true}
			r.weighAccusations()
		}
	}

	if !r.normal() || r.f == 0 {
		return
	}

	// The primary announces a large proposal so that it is not taken for lost while it is in transit. The claim extends
	// deadlines, so it is believed only up to the size of a valid batch.
	if sender == r.primary() {
		r.bodySize = max(r.bodySize, int(min(m.Sending, uint32(r.c.Limits.MaxBatchBytes))))
	}

	if m.Echo != 0 && m.Echo == peer.trial.Nonce {
		r.onTrialAnswer(sender, m)
	}
}
