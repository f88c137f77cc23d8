package consensus

import "github.com/pbft-go/pbft/server/message"

// This file sends and receives Pace messages, which carry accusations, the backups' reach, and trials of the links.

// understandsPace reports whether replica i is a voting peer that runs a release with Pace messages. Such a peer
// stamps its Status messages. Earlier releases know only version 0 of the rules, so above that version every voter
// qualifies.
func (r *Replica) understandsPace(i int) bool {
	return i != int(r.c.Self) && r.peers[i].votes && (r.peers[i].trip.Stamps() || r.c.RulesVersion > 0)
}

// sendPace adds this replica's current opinion of the primary to m, and sends it.
func (r *Replica) sendPace(to int, m message.Pace) {
	m.View = r.views.asked
	m.Slow = r.takesPart() && r.accuses()

	if r.normal() && r.isPrimary() {
		m.Proposed = r.lastProposed // Earlier releases time the arrival of these proposals.
	} else {
		m.Reach, _ = r.measuredReach()
	}

	r.send(to, &m)
}

// broadcastPace sends m to every voting peer that understands it.
func (r *Replica) broadcastPace(m message.Pace) {
	for _, i := range r.members {
		if r.understandsPace(i) {
			r.sendPace(i, m)
		}
	}
}

// onPace handles a Pace, which carries the peer's opinion of the primary, and perhaps a query or an answer.
func (r *Replica) onPace(from message.ReplicaID, m *message.Pace) {
	sender := int(from)
	peer := &r.peers[from].pace

	// Earlier releases send queries outside trials too, and accuse a primary that does not answer them.
	switch {
	case m.Ask == 0 || !r.hasVote(r.c.Self):
	case m.Trial > 0:
		r.answerTrial(sender, m)
	default:
		r.sendPace(sender, message.Pace{Echo: m.Ask})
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
