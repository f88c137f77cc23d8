package consensus

// A primary could answer probes promptly and still let requests wait. So a backup also follows the oldest group that it
// has forwarded until that group is executed. No request that the primary makes up later can take its place.

// requestExcuse is how many times more processing time is excused for a request than for a probe. It is large enough to
// cover a flood that the primary orders within its share (cputime.Nominal).
const requestExcuse = 4

// requestLap is the measurement of one group.
type requestLap struct {
	group     *group // group is nil while the primary fills up an epoch, in which case any batch will do.
	executed  uint64 // executed is the value of lastExec at the start.
	since     uint64 // since is the tick at which the wait began.
	before    work   // before is the value of Replica.worked at that time.
	chargedAt uint64 // chargedAt is the tick up to which the lap has been charged, or 0 if there is no lap.
}

// timeRequest continues the current lap, or starts the next one. It is called on every tick.
func (r *Replica) timeRequest() {
	p, allowed, latency := &r.pace, r.allowance(), r.timers.latency*fine/8
	if p.arrived > r.lastExec && latency > allowed+r.c.Timeout*fine/8 || r.isBusy() || r.waitsForCheckpoint() ||
		r.freshBytes+r.c.Limits.MaxBatchBytes > r.c.WindowBytes {
		r.worked.time += r.timers.elapsed * fine // What has already been proposed is holding the primary up.
	}
	queued := latency // A request may have to wait for one batch before its own.
	if r.c.AutoDepth {
		queued -= min(queued, r.ticksToQuorum()*fine*3/4) // The primary does not wait for votes that merely travel far.
	}
	if p.request.chargedAt == 0 {
		r.charge(&p.requestDebt, r.timers.elapsed, false)
	} else if !r.chargeRequest(allowed + queued + latency) {
		return
	}
	p.request = requestLap{}
	if since, ok := r.oldestWatched(); ok {
		g := r.pend.oldest()
		p.request = requestLap{group: g, since: since, before: g.worked, chargedAt: r.tick}
	} else if r.lastExec < r.epoch.boundary {
		p.request = requestLap{executed: r.lastExec, since: r.tick, before: r.worked, chargedAt: r.tick}
	}
}

// chargeRequest charges the lap so far if it is over or already late, and reports whether it is over.
func (r *Replica) chargeRequest(allowed uint64) bool {
	t := &r.pace.request
	done := t.group != r.pend.oldest() || t.group == nil && r.lastExec > t.executed
	w := work{bytes: r.worked.bytes - t.before.bytes, time: allowed + r.worked.time - t.before.time}
	if !done {
		w.bytes += uint64(r.bytesUnderWay())
	} else if t.group != nil {
		w.bytes += uint64(len(t.group.view.Raw)) / 2 // It also had to travel to the primary.
	}
	late := r.isLate(r.tick-t.since, w, r.timers.elapsed)
	if late && r.execSent > r.lastExec { // A long execution must not prolong a lap that was only just late.
		t.chargedAt += r.timers.elapsed
	}
	if late || done {
		r.charge(&r.pace.requestDebt, r.tick-t.chargedAt, late)
		t.chargedAt = r.tick
	}
	if late && !done && t.group != nil {
		r.makeUrgent(t.group) // The primary may have had no room for it.
	}
	return done
}

// shareSample has all replicas watch a new group if the primary has been late, because the clients may use no other
// replica. There is one such group at a time. It does not wait for the budget, so that the others see its whole wait.
func (r *Replica) shareSample(g *group) {
	if p := &r.pace; p.requestDebt >= r.debtLimit()/8 && (p.sample == nil || p.sample.open == 0) {
		p.sample, g.urgent = g, true
		r.announce(g)
	}
}
