package consensus

import "github.com/pbft-go/pbft/server/internal/consensus/flow"

// A probe tests whether the primary is working by asking it for an empty batch. A client's complaint starts a probe
// if this replica is not waiting for anything else, and so does the replacement of a primary that is gone.
type probe struct {
	open       bool          // open reports whether this replica is waiting for any batch to be executed.
	due        bool          // due reports whether this replica, as the primary, must propose a batch, even an empty one.
	batches    flow.Throttle // batches limits how often due is set.
	complaints flow.Throttle // complaints limits how often a complaint has an effect.
}

// onComplaint handles a client's complaint about the primary. It makes the oldest pending requests urgent, so that
// all replicas watch them and replace a primary that ignores them. If this replica is not waiting for any batch, it
// asks the primary for an empty one, and suspects the primary only if that batch does not arrive. A complaint alone
// must never depose a working primary.
func (r *Replica) onComplaint() {
	r.event(Event{Kind: EvComplaint})
	if !r.normal() || !r.probe.complaints.Allow(r.tick, r.timers.second) {
		return
	}

	// Only the groups of this replica's own clients are announced. The others are left to the peers that relayed them.
	made := 0
	for e := r.pend.all.Front(); e != nil && made < maxRelayAgain; e = e.Next() {
		if g := e.Value.(*group); g.from < 0 {
			r.makeUrgent(g)
			made++
		}
	}

	// The progress timer runs only while something is awaited, so an idle replica needs a batch to wait for.
	if !r.isAwaiting() {
		r.probe.open = true
		r.timers.progressed(r.tick)
		if r.isPrimary() {
			r.scheduleProbeBatch()
		} else {
			r.sendStatusTo(r.primary(), false) // The Status carries the probe.
		}
	}
}

// scheduleProbeBatch schedules an empty batch unless another batch is in flight. It does so at most once a second,
// or once per half timeout if that is shorter, so that no backup mistakes the pause for a dead primary. Even a
// lagging primary proposes the batch.
func (r *Replica) scheduleProbeBatch() {
	if r.lastUnderWay() == r.lastCommitted && r.probe.batches.Allow(r.tick, min(r.timers.second, r.c.Timeout/2)) {
		r.probe.due = true
	}
}
