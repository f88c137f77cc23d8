package consensus

import "cmp"

// How much a primary has in flight (docs/protocol.md section 4.2).
//
// Proposals that the links cannot carry yet are better left in the primary's queue: there they are
// selected fairly, their time does not grow stale, and a view change need not wait for them. So the
// primary limits its bytes in flight like a congestion control that is based on delay. The limit
// doubles with each round in which it was reached, and shrinks while batches take much longer than
// they do without load.

const (
	firstFlight = 128 << 10
	minFlight   = 64 << 10
	// batchesPerFlight is the number of full batches within the limit. With several of them, the
	// links stay busy while votes travel, and the backups see progress often.
	batchesPerFlight = 4
	// batchesPerRoundTrip is how many batches that are not full a distant primary may propose
	// in one round trip. A batch is in flight for one and a half, so they fit the default pipeline.
	batchesPerRoundTrip = 16
)

// flight is the primary's limit of bytes in flight.
type flight struct {
	limit      int    // limit is in bytes; it is 0 until a batch has been measured.
	reachedAt  uint64 // reachedAt is the last number that was proposed when the limit held requests back.
	unloaded   uint64 // unloaded is the latency of a batch that waits behind no other, in ticks plus one.
	latency    uint64 // latency is that of the last batch, likewise.
	proposedAt uint64 // proposedAt is the tick of the last proposal.
}

// flightLimit returns how many bytes of proposals may be uncommitted.
func (r *Replica) flightLimit() int {
	if r.flight.limit == 0 {
		return cmp.Or(r.c.FirstFlight, firstFlight)
	}
	return r.flight.limit
}

// bytesInFlight returns the size of this primary's proposals that are not committed.
func (r *Replica) bytesInFlight() (bytes int) {
	for n := r.lastCommitted + 1; n <= r.lastProposed; n++ {
		if s := r.peek(n); s != nil && !s.committed {
			bytes += s.freshSize
		}
	}
	return bytes
}

// batchLimit returns the size at which a batch is full. A single group may be larger.
func (r *Replica) batchLimit() int {
	return min(r.flightLimit()/batchesPerFlight, r.c.Limits.MaxBatchBytes)
}

// adjustFlight adjusts the limit when the primary has executed its own batch at s.
func (r *Replica) adjustFlight(s *slot) {
	f := &r.flight
	f.latency = r.tick + 2 - s.acceptedAt
	limit := r.flightLimit()
	switch {
	case f.unloaded == 0 || f.latency < f.unloaded:
		f.unloaded = f.latency
	case s.ahead+s.freshSize <= minFlight || limit == minFlight && s.ahead == 0:
		f.unloaded += (f.latency - f.unloaded + 3) / 4 // a slow disk is no reason for small batches
	}
	switch target := f.unloaded + r.c.Timeout/4; {
	case f.latency > target:
		// Over one round this scales the limit by target/latency.
		limit -= int(uint64(s.freshSize) * (f.latency - target) / f.latency)
	case s.n <= f.reachedAt:
		// The closer the latency is to the target, the slower it grows, or it would overshoot by a round.
		limit += int(uint64(s.freshSize) * (target - f.latency) / (target - f.unloaded + 1))
	}
	f.limit = max(min(limit, batchesPerFlight*r.c.Pipeline*r.c.Limits.MaxBatchBytes), minFlight)
}

// isDueAtDistance reports whether a batch that is not full may exceed the depth. Where batches spend
// their time on the way, waiting for one to return would only add to the latency. That is not so
// once they queue for a link or a processor, because fewer batches then cost less.
func (r *Replica) isDueAtDistance() bool {
	if !r.c.AutoDepth || r.tick == r.flight.proposedAt {
		return false
	}
	rtt, f := r.ticksToQuorum(), &r.flight
	interval := (rtt + batchesPerRoundTrip - 1) / batchesPerRoundTrip
	return rtt > 1 && r.tick >= f.proposedAt+interval && f.latency <= 2*f.unloaded+rtt
}
