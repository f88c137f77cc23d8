package consensus

import "github.com/pbft-go/pbft/server/internal/consensus/flow"

// This file implements the pace check, in which a backup times the requests that it is waiting for (flow-control.md
// section 8.2). The time for which a request is overdue is the primary's debt. Only useful work pays it off quickly
// (ext_pace_work.go). A small debt makes the backup bring witnesses (ext_pace_witness.go), and a large one makes it
// accuse the primary.

const (
	// forgiveness is the number of punctual ticks that pay off one tick of debt.
	forgiveness = 16

	// leastPaceTimeout is the default timeout. A shorter one does not tighten the limits, because even a healthy host
	// pauses now and then.
	leastPaceTimeout = 2_000_000 / TickUS

	// Each of these limits is a share of the timeout, and is given as the divisor (see Replica.paceLimit).
	waryShare  = 64 // At this debt, a backup brings witnesses.
	pauseShare = 8  // At this debt, it accuses a primary that has been silent for that long.
	debtShare  = 2  // At this debt, it accuses the primary in any case.
)

// pace is what a backup knows about the pace of the primary.
type pace struct {
	conduct

	// These fields are kept across views.
	stall    flow.Peak     // stall is the longest time for which this replica has lately been held up itself.
	syncs    flow.Estimate // syncs estimates how long its records take to become durable.
	told     uint64        // told is the reach that it last shared with the other backups.
	toldAt   uint64        // toldAt is the tick at which it did so.
	trials   flow.Throttle // trials limits how often a trial of the links starts.
	deposed  flow.Failures // deposed counts the primaries that were replaced for being too slow.
	sawStart bool          // sawStart reports whether the current epoch began while this replica was running.

	// thawsUntil is the tick until which the messages that arrive may have waited for this replica to resume.
	thawsUntil uint64
}

// conduct is the record of one primary.
type conduct struct {
	gen        uint64        // gen is the value of Replica.gen in its view.
	allowed    uint64        // allowed is the allowance as of the last tick, including any leniency.
	debt       uint64        // debt is in fine steps.
	turnaround flow.Estimate // turnaround estimates how long the timed groups wait.

	lateAt  uint64        // lateAt is the last tick at which the primary would have been late without leniency.
	reviews flow.Throttle // reviews limits how often the need for leniency is reviewed.

	work      work
	laps      laps
	jumps     jumps
	witnesses witnesses
	lag       lag
}

// peerPace is what a replica knows about a peer's pace.
type peerPace struct {
	trial     flow.Trial
	padding   flow.Budget // padding limits what the peer is sent for its own trials.
	reach     uint64      // reach is what the peer has reported as its reach, in fine steps.
	reachAt   uint64      // reachAt is the tick of that report.
	lossAt    uint64      // lossAt is the tick at which one of its votes was last found to be lost, or 0.
	shunnedAt uint64      // shunnedAt is roughly the tick at which the peer last rejoined or was deposed, or 0.
}

// PaceInfo is a backup's assessment of the primary's pace. Durations are in ticks, and are zero until they have
// been measured.
type PaceInfo struct {
	Turnaround float64 // Turnaround is the moving mean of the time for which the backup waits for a request.
	Allowed    float64 // Allowed is how long a small request may take, unless the cluster is saturated.
	Accused    bool    // Accused reports whether this replica wants the primary replaced.
}

// Pace returns this replica's assessment of the primary's pace.
func (r *Replica) Pace() PaceInfo {
	p := &r.pace
	if !r.normal() || p.gen != r.gen() {
		return PaceInfo{}
	}
	return PaceInfo{Turnaround: float64(p.turnaround.Mean) / fine, Allowed: float64(p.allowed), Accused: r.accuses()}
}

// checkPace times the primary. It is called on every tick.
func (r *Replica) checkPace() {
	r.measureStall()
	if !r.normal() || r.f == 0 {
		return
	}

	p := &r.pace
	if p.gen != r.gen() {
		p.conduct = conduct{gen: r.gen()}
		p.deposed = p.deposed.NextParty()
		r.startAfresh()
	}
	if r.isShunned() {
		r.grounds.timer = PassedOver
		return
	}
	if r.isPrimary() {
		return
	}

	r.shareReach()
	p.allowed = r.allowance() << r.leniency()
	if r.canJudge() {
		r.timeRequests()
		r.checkOrder()
		r.timeMessages()
		r.reviewLeniency()
	} else {
		r.startAfresh()
	}
	r.spendCredit()
}

// startAfresh cancels the primary's debt, and gives it time for the backlog of an outage or a view change.
func (r *Replica) startAfresh() {
	r.pace.debt = 0
	r.pace.jumps = jumps{}
	r.pace.lag = lag{quietSince: r.tick}
	r.pace.work.credit = max(r.pace.work.credit, r.paceTimeout()*fine/4)
}

// canJudge reports whether this replica is in touch with the others, and knows how far away they are.
func (r *Replica) canJudge() bool {
	_, measured := r.QuorumRoundTrip()
	return measured && r.timers.cutOff != r.tick && !r.isBehind() && !r.ckpt.diverged && !r.stopping
}

// waitsForCheckpoint reports whether a full window, or the end of the epoch, may be holding proposals up. It allows for
// the primary's low watermark differing from this replica's by one checkpoint interval.
func (r *Replica) waitsForCheckpoint() bool {
	epochOver := r.epoch.boundary != 0 && r.lastCommitted >= r.epoch.boundary
	return epochOver || r.lastCommitted+r.c.Interval >= r.h+r.c.Window
}

// paceTimeout returns the timeout from which the limits of the pace check are derived.
func (r *Replica) paceTimeout() uint64 { return max(r.timeout(), leastPaceTimeout) }

// paceLimit returns a share of the timeout, extended for the distance and for this replica's own stalls.
func (r *Replica) paceLimit(share uint64) uint64 {
	base := r.paceTimeout() / share
	return base<<r.leniency() + r.pace.allowed + stallFactor*r.recentStall()
}

// timeRequests charges the primary for the last tick if a request was overdue, and acts on its debt.
func (r *Replica) timeRequests() {
	p := &r.pace
	g, wait := r.longestWait()
	wait -= min(wait, r.queueingTime())
	overdue := wait - min(wait, p.allowed)
	if wait > p.allowed>>r.leniency() {
		p.lateAt = r.tick
	}

	switch {
	case overdue == 0:
		p.debt -= min(p.debt, r.timers.elapsed*fine/forgiveness)
	case r.isSaturated():
		r.doubtLinks()
		r.checkTurns()
		return
	case r.isOccupied() || r.waitsForCheckpoint():
		return
	default:
		p.debt += fine // If ticks were skipped, this replica was late itself, so they count as one.
		r.pursue(g)
		if r.hasStrictTurns() {
			r.checkTurns() // Useful work repays the debt below saturation too, so the debt alone would be slow to act.
		}
	}

	r.weighDebt(overdue)
}

// queueingTime returns the number of ticks for which the settings may keep a request from being proposed. If they fix
// the number of batches in flight, it has to wait until one of those has been committed.
func (r *Replica) queueingTime() uint64 {
	if r.c.AutoDepth {
		return 0
	}
	return r.pace.allowed / (2 * uint64(r.c.Depth))
}

// weighDebt accuses the primary if its debt is too large. The oldest request is overdue by the given number of ticks.
func (r *Replica) weighDebt(overdue uint64) {
	p := &r.pace
	debt := p.debt / fine
	pause := r.paceLimit(pauseShare)
	if debt < pause {
		return
	}

	// The others have been asked for their Status. If too few have answered, no primary could have made progress.
	answered := func(p *peer) bool { return p.takesPart() && r.tick < p.heardAt+pause }
	if overdue >= pause && 1+r.countPeers(answered) < r.q {
		r.startAfresh()
		return
	}

	// A large batch pays for its time only once it has been executed. The grace merely defers the debt, so a primary
	// gains no more than one pause by feigning such a batch.
	grace := r.grace(r.bytesUnderWay() + r.bodySize)
	if grace > pause/4 && r.heardPrimaryWithin(pause) {
		r.startTrial()
	}

	// A primary that is still talking may be waiting for a disk or a vote that its successor would need too.
	frozen := min(debt, overdue) >= pause+grace && !r.heardPrimaryWithin(pause)
	most := r.paceLimit(debtShare) + grace
	if debt >= most || frozen {
		r.grounds.timer = TooSlow
	}

	// The debt may exceed the limit a little, so that an accusation outlasts a few punctual ticks.
	p.debt = min(p.debt, most*fine*9/8)
}

// isFallingShort reports whether the primary is at least halfway to being accused of slowness.
func (r *Replica) isFallingShort() bool {
	return r.pace.debt >= r.paceLimit(pauseShare)*fine/2 || r.pace.lag.score >= r.lagLimit()/2
}

// reviewLeniency notes, for each second with work, whether the primary could have done without leniency.
func (r *Replica) reviewLeniency() {
	p := &r.pace
	second := r.timers.second
	if r.isActive() && p.reviews.Allow(r.tick, second) {
		p.deposed.Answer(r.tick, leniencyFor*second, r.tick > p.lateAt+second)
	}
}

// isActive reports whether the cluster has had work within the last timeout.
func (r *Replica) isActive() bool {
	return r.isAwaiting() || (r.timers.executed > 0 && r.tick <= r.timers.executed+r.c.Timeout)
}

// isSuccessorMissing reports whether the successor of a slow primary has failed to join the view change in good time.
// Waiting a whole timeout for it would turn a short stall into a long pause.
func (r *Replica) isSuccessorMissing() bool {
	if r.views.asked != r.view+1 || r.pace.debt == 0 {
		return false
	}

	successor := r.primaryOf(r.views.asked)
	held := r.views.held[successor].m
	joined := successor == int(r.c.Self) || (held != nil && held.NewView >= r.views.asked)
	return !joined && r.tick+r.timeout() >= r.timers.newView+r.paceLimit(pauseShare)
}
