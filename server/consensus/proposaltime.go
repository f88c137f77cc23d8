package consensus

// TickUS is the length of a tick in microseconds.
const TickUS = 10_000

// An outage is a period in which this replica did not hear from a quorum. Batches that a correct primary proposed
// before the outage ended arrive late, and so carry older timestamps than usual.
type outage struct {
	sinceUS int64  // sinceUS is this replica's wall clock when the outage began, in microseconds.
	over    uint64 // over is the tick after which no more proposals from the outage are expected.
}

// trackOutage starts or extends an outage if this replica does not hear from a quorum. Proposals from before the end
// of an outage must arrive within one timeout, or their primary is suspected.
func (r *Replica) trackOutage() {
	if r.hearsQuorum() {
		return
	}
	o := &r.outage
	if r.tick >= o.over {
		o.sinceUS = r.wallUS
	}
	o.over = r.tick + r.timeout()
}

// acceptsTime reports whether a proposal's timestamp us, in microseconds, is plausible by this replica's clock. The
// primary's clock may be ahead or behind by max_drift. The proposal may also have been in transit for one timeout,
// which grows until it covers the real delay, plus the length of an outage. Without these allowances a slow network
// would order nothing, and an outage would cost a correct primary its view. [differs]
func (r *Replica) acceptsTime(us int64) bool {
	if us < 0 && r.wake.clock.TimeUS > 0 {
		return r.acceptsCorrection(us)
	}
	age := r.wallUS - us
	oldest := r.c.MaxDriftUS + int64(r.timeout())*TickUS
	if r.tick < r.outage.over {
		oldest += max(r.wallUS-r.outage.sinceUS, 0)
	}
	return age >= -r.c.MaxDriftUS && age <= oldest
}
