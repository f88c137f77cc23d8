package consensus

import "github.com/pbft-go/pbft/server/internal/consensus/flow"

// fill is the state of a request for a checkpoint. An idle cluster makes no checkpoints, but backing up the state
// requires a certified checkpoint that covers every answer given so far. On request, the primary therefore fills the
// rest of the checkpoint interval, with empty batches if no requests arrive.
type fill struct {
	to       uint64 // to is the checkpoint up to which the primary fills.
	requests flow.Throttle
}

// CoveringCheckpoint returns the first checkpoint that covers every batch this replica has accepted. A request that
// has been answered is in a batch that a quorum accepted. The (f+1)-th highest of the replicas' results therefore
// covers it, even if f replicas lie or do not answer.
func (r *Replica) CoveringCheckpoint() uint64 {
	// A batch that was committed early may be in no replica's P, so the search goes by Q. It starts at 1 because
	// checkpoint 0 has no certificate.
	last := max(r.h, r.lastCommitted, 1)
	r.eachSlot(func(s *slot) {
		if len(s.q) > 0 || s.committed {
			last = max(last, s.n)
		}
	})

	return (last + r.c.Interval - 1) / r.c.Interval * r.c.Interval
}

// onWantCheckpoint makes the primary fill the log up to the checkpoint at n, or up to its CoveringCheckpoint if
// that is higher. It stays within the window, and acts at most once a second, which limits the work that callers can
// cause.
func (r *Replica) onWantCheckpoint(n uint64) {
	if r.normal() && r.isPrimary() && r.fill.requests.Allow(r.tick, r.timers.second) {
		r.fill.to = min(max(n, r.CoveringCheckpoint()), r.h+r.c.Window)
	}
}
