package consensus

import (
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus/flow"
)

// This file brings witnesses (flow-control.md section 8.2). One backup's word cannot depose a primary, so a backup that
// has been kept waiting shows its callers' requests to all replicas. The primary must then serve them promptly, or f+1
// replicas see the delay for themselves.

const (
	// waryFor is the number of timeouts for which a backup keeps showing new requests after it was last kept waiting.
	waryFor = 5
	// showsPerTick is the mean number of groups that a backup may show in a tick. The rest wait for their turn.
	showsPerTick = 8
)

// witnesses is the state of a backup's appeals to the other replicas.
type witnesses struct {
	waryUntil uint64        // waryUntil is the tick until which new groups are shown at once.
	shows     flow.Budget   // shows enforces showsPerTick.
	inquiries flow.Throttle // inquiries limits how often an overdue group is followed up.
}

// pursue is called on each tick in which the oldest group is overdue without an excuse.
func (r *Replica) pursue(oldest *group) {
	p := &r.pace
	if p.debt < r.paceLimit(waryShare)*fine {
		return
	}
	p.witnesses.waryUntil = r.tick + waryFor*r.c.Timeout

	// The primary must not be blamed for a lost message, or for the absence of a quorum.
	if r.waitOf(oldest) >= p.allowed+r.timers.poll && p.witnesses.inquiries.Allow(r.tick, r.timers.poll) {
		r.sendStatus(true)
		if len(oldest.view.Raw) <= smallBytes {
			r.relayAgain(oldest)
		}
	}

	e := r.pend.timed.Front()
	for range min(r.pend.timed.Len(), 4*maxRelayAgain) {
		r.show(e.Value.(*group))
		e = e.Next()
	}
}

// isWary reports whether new groups should be shown at once. In a saturated cluster, that would only add to the load.
func (r *Replica) isWary() bool {
	return r.normal() && r.pace.gen == r.gen() && r.tick < r.pace.witnesses.waryUntil && !r.isSaturated()
}

// show asks all replicas to watch a group of this replica's own callers, unless they have been asked already.
func (r *Replica) show(g *group) {
	if g.from >= 0 || g.broadcastAt != 0 {
		return
	}

	// Copies of a large group would compete with the original, so that gets time to cross the links first. An accusation
	// has allowed for that time already, and would get no support if the witnesses missed the start of every wait.
	size := len(g.view.Raw)
	crossing := size > smallBytes && r.waitOf(g) <= r.pace.allowed+r.grace(size+r.bytesUnderWay())
	if crossing && r.grounds.timer != TooSlow {
		return
	}

	poll := r.timers.poll
	if r.pace.witnesses.shows.Renew(r.tick, poll, showsPerTick*int(poll)*smallBytes).Spend(max(size, smallBytes)) {
		g.broadcastAt = r.tick
		r.send(Everyone, &message.Relay{Group: g.view, Watch: true})
	}
}

// bypassDeadLink has another backup forward a group if this replica's link to the primary is down. Should that backup
// fail to do so, the group becomes overdue, and is shown to all.
func (r *Replica) bypassDeadLink(g *group) {
	if !r.normal() || r.isPrimary() || r.peers[r.primary()].unlinkedAt == 0 || g.broadcastAt != 0 {
		return
	}

	via := int(r.c.Self)
	for range r.members {
		via = r.nextMember(via)
		if p := &r.peers[via]; r.isPresent(p) && p.takesPart() {
			r.send(via, &message.Relay{Group: g.view, Watch: true})
			return
		}
	}
}
