package consensus

import "github.com/pbft-go/pbft/server/internal/consensus/flow"

// This file limits how much the primary has in flight (protocol.md section 4.2).
//
// Requests that the links cannot carry yet are better left in the primary's queue than proposed. In the queue they
// are selected fairly, they have no timestamp that can go stale, and a view change need not wait for them.

const (
	// firstFlight is the default initial limit, in bytes.
	firstFlight = 128 << 10
	// batchesPerFlight is the number of full batches that fit within the limit. With several in flight, the links stay
	// busy while votes travel, and the backups see frequent progress.
	batchesPerFlight = 4
	// batchesPerRoundTrip is the number of partly filled batches that a distant primary may propose per round trip. A
	// batch is in flight for one and a half round trips, so they all fit into the default pipeline.
	batchesPerRoundTrip = 16
)

// flight holds the primary's limit on bytes in flight, and the measurements that it is based on.
type flight struct {
	flow.Window
	reachedAt  uint64 // reachedAt is the last number that had been proposed when the limit held requests back.
	proposedAt uint64 // proposedAt is the tick of the last proposal.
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
	return min(r.flight.Limit/batchesPerFlight, r.c.Limits.MaxBatchBytes)
}

// adjustFlight adjusts the limit when the primary has executed its own batch at s.
func (r *Replica) adjustFlight(s *slot) {
	// acceptedAt is stored plus one, and the window needs a positive latency, so two ticks are added.
	delivery := flow.Delivery{
		Size:    s.freshSize,
		Ahead:   s.ahead,
		Latency: r.tick + 2 - s.acceptedAt,
		Limited: s.n <= r.flight.reachedAt,
	}
	r.flight.Adjust(delivery, r.c.Timeout/4, batchesPerFlight*r.c.Pipeline*r.c.Limits.MaxBatchBytes)
}

// isDueAtDistance reports whether the primary may propose a partly filled batch even though that exceeds the depth.
// Where latency is dominated by distance, waiting for an earlier batch to commit would only add to it. This no
// longer holds once batches queue for a link or a processor, because fewer batches are then cheaper.
func (r *Replica) isDueAtDistance() bool {
	if !r.c.AutoDepth || r.tick == r.flight.proposedAt {
		return false
	}

	// Even a local round trip can straddle a tick, so one tick is no sign of distance.
	rtt := r.ticksToQuorum()
	distant := rtt > 1
	queueing := r.flight.Latency > 2*r.flight.Unloaded+rtt

	interval := (rtt + batchesPerRoundTrip - 1) / batchesPerRoundTrip
	return distant && !queueing && r.tick >= r.flight.proposedAt+interval
}
