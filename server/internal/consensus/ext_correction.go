package consensus

// The agreed time cannot go back, so it would stand still after the clocks have been set back. Instead, the primary
// proposes a correction, which tells execution how far the agreed time is ahead of the clocks, and the time runs on
// from there (protocol.md section 4.6). A correction is a batch whose header holds that lead, negated, in place of
// a timestamp. [differs]
//
// Execution must not infer a correction from an old timestamp. A faulty primary can get old timestamps accepted after
// an outage, and could then speed the time up at will by alternating them with current ones. Stating the lead also
// makes it harmless to delay or repeat a correction.

// A Clock is the agreed time after a batch. It is zero if the rules in force do not allow corrections.
type Clock struct {
	TimeUS int64 // TimeUS is the agreed time, in microseconds since 1970.
	LeadUS int64 // LeadUS is how far the agreed time is known to be ahead of the clocks.
}

// correctionMarginUS keeps small adjustments of the clocks from justifying a correction. It also gives a correction
// time to reach the backups, whose clocks are catching up meanwhile.
const correctionMarginUS = 5_000_000

// A correction is what the primary remembers while its clock calls for one.
type correction struct {
	needed bool
	// after is the last batch that must be executed before a correction is proposed, because it may change the lead.
	after uint64
}

// isSetBack reports whether this replica's clock is more than us behind the latest timestamp that it has executed.
func (r *Replica) isSetBack(us int64) bool {
	latestStampUS := r.wake.clock.TimeUS - r.wake.clock.LeadUS
	return r.wallUS > 0 && latestStampUS-r.wallUS > us
}

// justifiedUS is the setback beyond which a backup accepts a correction. No primary can fake it, because a timestamp is
// at most max_drift ahead of some correct clock, which is at most max_drift ahead of this one.
func (r *Replica) justifiedUS() int64 { return 2*r.c.MaxDriftUS + correctionMarginUS }

// neededUS is the setback beyond which a primary proposes a correction, because all correct backups will accept it.
func (r *Replica) neededUS() int64 { return r.justifiedUS() + r.c.MaxDriftUS + correctionMarginUS }

// watchClock notes whether a correction is needed, and reports whether every correct primary must have noticed too.
func (r *Replica) watchClock() (overdue bool) {
	needed := r.isSetBack(r.neededUS())
	if needed != r.wake.correction.needed {
		r.wake.correction = correction{needed: needed, after: r.lastUnderWay()}
	}

	// The primary's clock may be max_drift ahead of this one, in which case it sees a smaller setback.
	return r.isSetBack(r.neededUS() + r.c.MaxDriftUS)
}

// stamp returns the time or the correction for batch lastProposed, which this replica is about to propose.
func (r *Replica) stamp() int64 {
	c := &r.wake.correction
	c.after = min(c.after, r.lastProposed-1) // A view change may have discarded batches.

	// The lead is computed from the last executed batch. Until the batches that may change it have been executed,
	// including those of the new view, proposals carry ordinary timestamps.
	if !c.needed || !r.isSetBack(r.neededUS()) || r.lastExec < max(c.after, r.maxS) {
		return r.proposalClock()
	}

	// This batch changes the lead too, so a further correction has to wait for it. The result is negative, which is
	// what marks it as a correction.
	c.after = r.lastProposed
	return r.wallUS - r.wake.clock.TimeUS
}

// acceptsCorrection reports whether this replica's own clock confirms a correction. It makes no allowance for an
// outage, because the primary could spend that allowance on firing timers early.
func (r *Replica) acceptsCorrection(stamp int64) bool {
	// The correction implies a reading of the primary's clock, which must be as plausible as an ordinary timestamp.
	primaryUS := r.wake.clock.TimeUS + stamp
	earliestUS := r.wallUS - r.c.MaxDriftUS - int64(r.timeout())*TickUS
	latestUS := r.wallUS + r.c.MaxDriftUS
	return r.isSetBack(r.justifiedUS()) && earliestUS <= primaryUS && primaryUS <= latestUS
}
