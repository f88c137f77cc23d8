package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// This file makes a cluster that is stopped gracefully end on a common batch (docs/internals/recovery.md). Otherwise
// the last replicas would accept proposals that can never commit, and a seal could not tell those from answered ones
// without comparing all the logs. Nothing here affects safety. [differs]

// onStop tells the peers that this replica is about to stop. It keeps voting until it does.
func (r *Replica) onStop() {
	if !r.stopping {
		r.stopping = true
		for i := range r.peers {
			r.peers[i].status.SeenStopping = false // The peer may have been referring to this replica's previous run.
		}
	}

	if r.farewells.Allow(r.tick, r.timers.poll/2) {
		r.sendStatus(true)
	}
}

// windsDown reports whether the replicas that are stopping, or have stopped, leave no quorum. The primary then proposes
// nothing. A liar that pretends to stop achieves no more than it could by withholding its votes.
func (r *Replica) windsDown() bool {
	if !r.stopping && r.countPeers(func(p *peer) bool { return p.status.Stopping }) == 0 {
		return false
	}

	staying := r.countPeers(func(p *peer) bool {
		linked := p.unlinkedAt <= p.heardAt
		return linked && !p.status.Stopping
	})
	if !r.stopping {
		staying++
	}
	return staying < r.q
}

// mayStop reports whether a stopping replica has nothing left to wait for.
func (r *Replica) mayStop() bool {
	if !r.stopping {
		return false
	}

	isActive := func(p *peer) bool { return p.takesPart() && r.isPresent(p) }
	if !r.takesPart() || 1+r.countPeers(isActive) < r.q {
		return true // Its votes could not commit anything.
	}

	// Replicas that stop at the same moment would each take the others for a remaining quorum, so they await an answer.
	if r.countPeers(func(p *peer) bool { return isActive(p) && !p.status.SeenStopping }) > 0 {
		return false
	}
	if !r.windsDown() {
		return true
	}

	unsettled := r.countPeers(func(p *peer) bool { return isActive(p) && !restsAt(&p.status, r.lastCommitted) })
	return unsettled == 0 && r.normal() && r.awaited <= r.lastExec
}

// restsAt reports whether the sender of a Status has executed batch n, and has no later one under way.
func restsAt(m *message.Status, n uint64) bool {
	accepted := slices.ContainsFunc(m.Accepted, func(digest uint64) bool { return digest != 0 })
	return m.Status == message.Normal && m.LastExecuted == n && m.LastCommitted == n && !accepted
}
