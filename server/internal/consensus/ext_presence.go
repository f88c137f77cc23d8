package consensus

import "github.com/pbft-go/pbft/internal/protocol/message"

// This file notices a primary that is evidently gone (protocol.md section 7.2). The papers suspect a primary only while
// a request is waiting, so the first client after a crash pays for a whole timeout. [differs]

// redialTrips is the number of round trips that a new link takes: one each for TCP, TLS and HTTP/2, and two hellos.
const redialTrips = 5

// onConnected exchanges Status with a peer whose link has come up.
func (r *Replica) onConnected(from message.ReplicaID) {
	if int(from) >= r.c.N || from == r.c.Self {
		return
	}

	r.sendStatusTo(int(from), true)
	r.peers[from].linkedAt = r.tick + 1
	r.peers[from].unlinkedAt = 0

	// The groups that were forwarded while the link was down are lost.
	if r.normal() && int(from) == r.primary() {
		r.forwardAgain()
	}
}

// onDisconnected notes that the link to a peer has gone down.
func (r *Replica) onDisconnected(from message.ReplicaID) {
	if int(from) >= r.c.N {
		return
	}

	// All links end with their epoch, which says nothing about the peer. That news can arrive while the epoch is
	// ending, or in the next one before its first link is up.
	p := &r.peers[from]
	if r.epoch.boundary == 0 && p.linkedAt != 0 {
		p.unlinkedAt = r.tick + 1
	}
}

// checkPresence suspects a primary that has given no sign of life for too long, even if no request is waiting. During a
// view change, this concerns the awaited primary, so a dead successor is skipped.
func (r *Replica) checkPresence() {
	// A replica that was itself stalled or cut off cannot tell whose fault the silence is.
	stalled := r.timers.elapsed > r.timeout()/4
	if !r.takesPart() || stalled || 1+r.countPeers(r.isPresent) < r.q {
		r.timers.cutOff = r.tick
	}

	primary := r.primaryOf(r.views.asked)
	if primary == int(r.c.Self) {
		return
	}

	p := &r.peers[primary]
	since := max(p.heardAt, p.unlinkedAt, r.timers.cutOff)

	// An executed batch shows that a quorum still reaches the acting primary, but says nothing about its successor.
	if r.normal() {
		since = max(since, r.timers.executed)
	}
	if r.tick > since+r.allowedAbsence(primary) {
		r.grounds.timer = Gone
	}
}

// isPresent reports whether a peer has neither lost its link nor missed a periodic Status.
func (r *Replica) isPresent(p *peer) bool {
	return p.unlinkedAt == 0 && r.tick <= p.heardAt+r.c.SyncInterval+r.timeout()/4
}

// allowedAbsence returns the number of ticks for which a primary may give no sign of life. A broken link is much better
// evidence than silence, so the primary then gets only a tenth of the timeout plus the time that it takes to dial
// again.
func (r *Replica) allowedAbsence(primary int) uint64 {
	silence := max(r.timeout(), r.idleSilence())
	if r.peers[primary].unlinkedAt == 0 {
		return silence
	}
	return min(silence, r.timeout()/10+redialTrips*r.ticksTo(primary))
}

// idleSilence returns the number of ticks for which a reachable peer can be silent in an idle cluster. A replica asks
// silent peers for their Status within two of its own sync intervals, so the result does not depend on their settings.
func (r *Replica) idleSilence() uint64 { return 2*r.c.SyncInterval + r.timeout()/2 }

// hearsQuorum reports whether a quorum is reachable, even if the cluster is idle.
func (r *Replica) hearsQuorum() bool { return r.heardQuorumWithin(r.idleSilence()) }

// heardQuorumWithin reports whether a quorum, including this replica, has been heard from within the given number of
// ticks.
func (r *Replica) heardQuorumWithin(ticks uint64) bool {
	return 1+r.countPeers(func(p *peer) bool { return r.tick-p.heardAt <= ticks }) >= r.q
}

// heardPrimaryWithin reports whether this replica is the primary, or has heard from it within the given number of
// ticks.
func (r *Replica) heardPrimaryWithin(ticks uint64) bool {
	return r.isPrimary() || r.tick <= r.peers[r.primary()].heardAt+ticks
}
