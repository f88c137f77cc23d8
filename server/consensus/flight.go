package consensus

import "cmp"

// This file limits how much the primary has in flight (docs/protocol.md section 4.2).
//
// Requests that the links cannot carry yet are better left in the primary's queue than proposed. In the queue they
// are selected fairly, they have no timestamp that can go stale, and a view change need not wait for them. The
// primary therefore limits its bytes in flight, much like delay-based congestion control. The limit at most doubles
// in each round in which it is reached, and shrinks while batches take much longer than they do without load.

const (
	// firstFlight is the default initial limit and minFlight the lowest limit, in bytes.
	firstFlight = 128 << 10
	minFlight   = 64 << 10
	// batchesPerFlight is the number of full batches that fit within the limit. With several in flight, the links stay
	// busy while votes travel, and the backups see frequent progress.
	batchesPerFlight = 4
	// batchesPerRoundTrip is the number of partly filled batches that a distant primary may propose per round trip. A
	// batch is in flight for one and a half round trips, so they all fit into the default pipeline.
	batchesPerRoundTrip = 16
)

// flight holds the primary's limit on bytes in flight, and the measurements that it is based on.
type flight struct {
	limit      int    // limit is in bytes; it is 0 until a batch has been measured.
	reachedAt  uint64 // reachedAt is the last number that had been proposed when the limit held requests back.
	unloaded   uint64 // unloaded is the latency of a batch that does not queue, in ticks plus one.
	latency    uint64 // latency is the latency of the last batch, in ticks plus one.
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
		f.unloaded += (f.latency - f.unloaded + 3) / 4 // A slow disk is no reason for small batches.
	}
	switch target := f.unloaded + r.c.Timeout/4; {
	case f.latency > target:
		// Over one round this scales the limit by target/latency.
		limit -= int(uint64(s.freshSize) * (f.latency - target) / f.latency)
	case s.n <= f.reachedAt:
		// Grow more slowly as the latency nears the target. Otherwise the limit would overshoot by a round.
		limit += int(uint64(s.freshSize) * (target - f.latency) / (target - f.unloaded + 1))
	}
	f.limit = max(min(limit, batchesPerFlight*r.c.Pipeline*r.c.Limits.MaxBatchBytes), minFlight)
}

// isDueAtDistance reports whether the primary may propose a partly filled batch even though that exceeds the depth.
// Where latency is dominated by distance, waiting for an earlier batch to commit would only add to it. This no
// longer holds once batches queue for a link or a processor, because fewer batches are then cheaper.
func (r *Replica) isDueAtDistance() bool {
	if !r.c.AutoDepth || r.tick == r.flight.proposedAt {
		return false
	}
	rtt, f := r.ticksToQuorum(), &r.flight
	interval := (rtt + batchesPerRoundTrip - 1) / batchesPerRoundTrip
	return rtt > 1 && r.tick >= f.proposedAt+interval && f.latency <= 2*f.unloaded+rtt
}
