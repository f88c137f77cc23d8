package consensus

import (
	"cmp"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// TickUS is the length of a tick in microseconds.
const TickUS = 10_000

// clockErrorUS is how far a proposal's time may be ahead of a backup's clock without delaying its vote. It covers the
// error of synchronised clocks, and limits how far a faulty primary can set the time ahead (protocol.md 4.6).
const clockErrorUS = 250_000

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

	// An outage that begins while proposals from the last one are still expected counts as its continuation.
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
	// Where the rules allow it, a negative value is a correction of the agreed time (ext_correction.go).
	if us < 0 && r.wake.clock.TimeUS > 0 {
		return r.acceptsCorrection(us)
	}

	// Under older rules, a stamp with a limit on the timers is refused as a time in the distant future.
	if r.canLimitTimers() {
		us = rules.ClockOf(us)
	}

	age := r.wallUS - us
	oldest := r.c.MaxDriftUS + int64(r.timeout())*TickUS
	if r.tick < r.outage.over {
		oldest += max(r.wallUS-r.outage.sinceUS, 0)
	}

	return age >= -r.c.MaxDriftUS && age <= oldest
}

// AcceptsOlderTimes reports whether an outage or a lengthened timeout makes this replica accept proposals that are
// older than max_drift plus the configured timeout. No lock's margin covers those.
func (r *Replica) AcceptsOlderTimes() bool {
	return r.tick < r.outage.over || r.timeout() > r.c.Timeout
}

// isPremature reports whether b's time has yet to come, both here and, as far as this replica knows, at every other
// correct replica.
func (r *Replica) isPremature(b *message.Batch) bool {
	// Among f+1 Prepares, one is from a correct replica, so the time has come by some correct clock.
	return rules.ClockOf(b.Header.WallUS) > r.wallUS+clockErrorUS &&
		countEqual(r.slot(b.Header.N).prepares, vote{gen: r.gen(), digest: b.Digest}) <= r.f
}

// postpone keeps a premature proposal if there is room. Otherwise it will be resent, like one that was lost.
func (r *Replica) postpone(m *message.PrePrepare) {
	// The batch is awaited even now, so the time for which it is postponed counts against the primary.
	n := m.Batch.Header.N
	r.awaited = max(r.awaited, n)

	sameNumber := func(x *message.PrePrepare) bool { return x.Batch.Header.N == n }
	if len(r.postponed) < r.c.Pipeline && !slices.ContainsFunc(r.postponed, sameNumber) {
		r.postponed = append(r.postponed, m)
	}
}

// acceptPostponed accepts the postponed proposals whose time has come, and drops those that are no longer admissible.
func (r *Replica) acceptPostponed() {
	r.postponed = slices.DeleteFunc(r.postponed, func(m *message.PrePrepare) bool {
		// The view, the window or the entry may have changed while the proposal was waiting.
		if m.View != r.view || r.admitBatch(m.Batch, false) != OK {
			return true
		}
		if r.isPremature(m.Batch) {
			return false
		}

		r.acceptBatch(m.Batch, true)
		return true
	})
}

// proposalClock returns this replica's clock, set back by up to max_drift so that a quorum can vote without waiting. A
// quorum of replicas is correct, so the faulty ones cannot set it back beyond the slowest correct clock.
func (r *Replica) proposalClock() int64 {
	var room [protocol.MaxReplicas]int64
	clocks := room[:0]

	// Estimate what each voter's clock will show when the proposal arrives. Only half of the tolerated error is added,
	// which leaves the rest for errors in the estimate. A voter without a sample, such as this replica, holds nothing
	// back.
	sinceUS := int64(r.tick) * TickUS
	for _, i := range r.members {
		origin := cmp.Or(slices.Max(r.peers[i].originUS[:]), r.wallUS)
		clocks = append(clocks, min(origin, r.wallUS)+sinceUS+clockErrorUS/2)
	}

	// A quorum has reached the q-th highest of these times. The result is at most max_drift behind this replica's
	// clock, and never ahead of it.
	slices.Sort(clocks)
	quorumUS := clocks[len(clocks)-r.q]
	return min(max(quorumUS, r.wallUS-r.c.MaxDriftUS), r.wallUS)
}

// clockLead returns Info.ClockLeadUS. Once all correct peers have been heard, faulty ones can neither cause a
// lead nor hide one.
func (r *Replica) clockLead() int64 {
	var room [protocol.MaxReplicas]int64
	origins := room[:0]
	for _, i := range r.members {
		if origin := slices.Max(r.peers[i].originUS[:]); origin > 0 {
			origins = append(origins, origin)
		}
	}
	if len(origins) <= r.f {
		return 0
	}

	slices.Sort(origins)
	ownOrigin := r.wallUS - int64(r.tick)*TickUS
	return max(ownOrigin-origins[len(origins)-1-r.f], 0)
}
