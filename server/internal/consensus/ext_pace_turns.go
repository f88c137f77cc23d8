package consensus

import (
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus/flow"
	"github.com/pbft-go/pbft/server/internal/cputime"
)

// This file limits what saturation excuses (flow-control.md section 8.3). However busy a correct primary is,
// selectGroups serves the owners in turn. Once it has a small group of an owner that it has no reason to hold back, it
// gives no other owner a second turn first.
//
// A correct primary does sometimes skip an owner, so the check makes these exceptions:
//
//   - An owner sits out rounds after a large group, so the check ignores large groups and those sent soon after one.
//   - A costly owner rests, so the check ignores it.
//   - An owner's requests in flight are limited, so the count begins afresh whenever one of its groups is executed.
//   - The primary may have had no room for the group, so it is offered again if its owner has been served since.

const (
	// lapQuanta is the number of quanta that an owner cannot complete in one turn. The first may be completed by the
	// turn's first byte, and the second by the group with which the turn overdraws its credit.
	lapQuanta = 3
	// lapShare is the share of the timeout for which proposals may predate a group's arrival at the primary.
	lapShare = 4
	// turnReviewTicks is the time between two searches for groups that have been passed over.
	turnReviewTicks = 5
)

// turns is what a backup has seen of one owner's turns. Its times are values of serviceTime.
type turns struct {
	servedAt   uint64            // servedAt is when one of the owner's groups was last executed.
	overdrewAt uint64            // overdrewAt is when that was last a group above a quantum, or 0.
	bytes      int               // bytes is how much has been executed since the owner last completed a quantum.
	quantaAt   [lapQuanta]uint64 // quantaAt holds when its latest quanta were proposed, latest first.
}

// laps is what a backup has seen of the primary's round robin.
type laps struct {
	since   uint64 // since is the latest serviceTime from which on some owner has been proposed two turns.
	broken  bool   // broken reports whether the last review has found a group that was passed over for good.
	reviews flow.Throttle
}

// noteTurn records that the batch at s has a group of an owner. A group that is not new is no service, since the
// primary can repeat any. A large one may still have put the owner in debt, if it was closed after its selection.
func (r *Replica) noteTurn(o *owner, s *slot, size int, isNew bool) {
	t := &o.turns
	if size > quantum {
		t.overdrewAt = r.serviceTime()
	}
	if !isNew {
		return
	}

	t.servedAt = r.serviceTime()
	t.bytes += size
	if t.bytes < quantum {
		return
	}

	t.bytes = 0
	copy(t.quantaAt[1:], t.quantaAt[:])
	composedAt := r.composedAt(s)
	t.quantaAt[0] = composedAt - min(composedAt, r.timers.paused)
	r.pace.laps.since = max(r.pace.laps.since, t.quantaAt[lapQuanta-1])
}

// composedAt returns a tick by which the primary had composed the batch at s. On a thin link, several batches may be
// queued behind each other, and none of them can contain a group that has arrived since.
func (r *Replica) composedAt(s *slot) uint64 {
	at := s.acceptedAt
	if b := s.body(s.committedDigest); b != nil {
		at -= r.proposalDelay(s, b, at)
	}
	return at
}

// checkTurns accuses a primary that passes a group over. It needs clients with keys, because only then is a small
// group of an idle owner exempt from the primary's quotas (isModest).
func (r *Replica) checkTurns() {
	l := &r.pace.laps
	if r.c.Limits.Signed && l.reviews.Allow(r.tick, turnReviewTicks) {
		l.broken = r.reviewTurns()
	}
	if l.broken {
		r.grounds.timer = TooSlow
	}
}

// reviewTurns offers the groups that have been passed over once more, and reports whether that has failed for any. It
// looks beyond the oldest group, or a liar could hide its victim behind a group that the rule does not cover.
func (r *Replica) reviewTurns() bool {
	// A group that has waited since before this time should have been proposed by now.
	lag := r.paceLimit(lapShare)
	due := r.pace.laps.since - min(r.pace.laps.since, lag)

	offers := 0
	for e := r.pend.timed.Front(); e != nil && offers < maxRelayAgain; e = e.Next() {
		g := e.Value.(*group)
		servedAt := max(g.client.owner.turns.servedAt, r.timers.servingSince)

		switch {
		case g.timedSince >= due:
			return false // The list is in the order of this time.
		case max(servedAt, g.offeredAt) >= due || !r.isOwedATurn(g):
			g.dueBatch = 0
		case g.dueBatch == 0:
			g.dueBatch = r.lastCommitted // On a thin link, the batch that has the group may still be on its way here.
		case r.lastExec < g.dueBatch:
		case r.wasOfferedSince(g, servedAt):
			return true
		default:
			r.offer(g)
			offers++
		}
	}
	return false
}

// isOwedATurn reports whether a correct primary would propose one of the owner's groups in its next turn.
func (r *Replica) isOwedATurn(g *group) bool {
	o := g.client.owner
	mayBeResting := g.excuses > 0 || r.isCostly(o)
	_, rejoins := g.view.Rejoin()

	return isSmall(&g.view) && !r.mayBeInDebt(o, g.timedSince) && !mayBeResting && !rejoins
}

// mayBeInDebt reports whether the primary may be making an owner sit out rounds at the given serviceTime.
func (r *Replica) mayBeInDebt(o *owner, at uint64) bool {
	// The debt for a large group lapses after two of the primary's timeouts, which may be longer than this replica's.
	return o.turns.overdrewAt > 0 && at < o.turns.overdrewAt+fairFactor*r.timeout()
}

// forgetLapsedDebts removes the owners that removeIdle has kept only for a debt. A liar could otherwise fill the memory
// with owners that it has invented for skipped groups.
func (r *Replica) forgetLapsedDebts() {
	for name, o := range r.pend.owners { //maporder: each owner is judged independently
		if o.clients == 0 && o.gauge == (cputime.Gauge{}) && !r.mayBeInDebt(o, r.serviceTime()) {
			delete(r.pend.owners, name)
		}
	}
}

// wasOfferedSince reports whether the primary has been offered g since the given time, by way of more than one replica.
// An earlier offer may have been refused for lack of room, because the owner had other groups pending.
func (r *Replica) wasOfferedSince(g *group, at uint64) bool {
	return g.offeredAt > at && (g.from >= 0 || g.broadcastAt != 0)
}

// offer sends a group to the primary again. It also brings witnesses, since this replica's own link may be at fault.
func (r *Replica) offer(g *group) {
	g.offeredAt = r.serviceTime()
	r.send(r.primary(), &message.Relay{Group: g.view, Offer: true})
	r.show(g)
}
