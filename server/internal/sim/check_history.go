package sim

import (
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// refillTime is how much longer the replicas get to catch up if they also have to refill their histories, in
// microseconds. It allows for a source that has failed to be asked again.
const refillTime = 120_000_000

// noteRecord remembers the part digests of a batch when the first correct replica has executed it.
func (h *host) noteRecord(n uint64) {
	if w := h.w; h.liar == nil && n == uint64(len(w.partDigests))+1 {
		for r := range h.engine.Records(n, n, false) {
			w.partDigests = append(w.partDigests, r.Marks())
		}
	}
}

// refilled checks that the batches that a correct replica has fetched are those that were executed (I50).
func (d *disk) refilled(report execution.Refilled) {
	h := d.h
	w := d.h.w
	if !report.Found || h.liar != nil {
		return
	}
	w.cover["batches refilled"] += report.Batches
	for r := range h.engine.Records(report.First, min(report.Last, uint64(len(w.partDigests))), true) {
		for part, digest := range r.Marks() {
			if !digest.IsZero() && digest != w.partDigests[r.Header.N-1][part] {
				w.check.fail("I50", "replica %d has a false part %d of batch %d in its history", h.id, part, r.Header.N)
				return
			}
		}
	}
}

// historiesAreFull reports whether every correct replica has all that it wants of the batches and results that one of
// them holds, and of the events that f+1 hold.
func (l *liveness) historiesAreFull() bool {
	needed := protocol.WeakQuorum(l.w.plan.N)
	for part, copies := range []int{archive.Batch: 1, archive.Results: 1, archive.Events: needed} {
		var held []archive.Ranges
		var lacked archive.Ranges
		for _, h := range l.followers() {
			if s := h.engine.HistoryStatus(); s != nil {
				held = append(held, s.Held[part])
				lacked = lacked.Union(s.Wanted.Minus(s.Held[part]))
			}
		}

		if len(lacked.Intersect(archive.InAtLeast(copies, held))) > 0 {
			return false
		}
	}
	return true
}
