package execution

import (
	"slices"

	"github.com/pbft-go/pbft/server/message"
)

// A batch stays in the history in memory until a save has written it, and under load that is more
// than HistoryBytes. But a save only refers to the bodies that the log keeps for it. So such a body is
// spilled: its entry keeps the header, the outcomes and the place in the log, and drops the rest.

// isSpilled reports whether an entry of the history in memory has left its body to the log.
func (x *LogEntry) isSpilled() bool { return x.place.segment != 0 }

// spill spills the oldest unsaved bodies while the history in memory is too large.
func (s *saver) spill() {
	h, log := &s.e.history, s.e.cfg.Bodies
	if log == nil || h.bytes <= h.limit || h.entries[0].Header.N < h.unsavedFrom {
		return
	}
	for rest := h.from(h.spillFrom); h.bytes > h.limit && len(rest) > 1; rest = rest[1:] {
		x := rest[0]
		h.spillFrom = x.Header.N + 1
		if x.batch == nil {
			continue
		}
		if segment, offset, ok := log.Find(x.Digest); ok {
			h.bytes -= x.size()
			x.batch, x.place = &message.Batch{Header: x.Header, Digest: x.Digest}, logPlace{segment, offset}
			h.bytes += x.size()
		}
	}
}

// withBody returns an entry of the history in memory, or a copy of a spilled one that has its body
// again. It returns nil if the log has lost that. s may be nil, since then nothing is spilled.
func (s *saver) withBody(x *LogEntry) *LogEntry {
	if !x.isSpilled() {
		return x
	}
	whole := *x
	if err := s.addBody(&whole, x.outcomes); err != nil {
		s.lost(x.place.segment, err)
		return nil
	}
	return &whole
}

// dropSpilled removes the spilled entries that are saved now, and all older ones. Only the history on
// disk decides how long their bodies stay in the log.
func (h *history) dropSpilled() {
	saved := h.entries[:len(h.entries)-len(h.from(h.unsavedFrom))]
	for i, x := range slices.Backward(saved) {
		if x.isSpilled() {
			for range i + 1 {
				h.dropOldest()
			}
			return
		}
	}
}

// spilledSegments appends the segments of the log that have spilled bodies.
func (s *saver) spilledSegments(numbers []uint64) []uint64 {
	for _, x := range slices.Concat(s.unsaved, s.e.history.entries) {
		if x.isSpilled() {
			numbers = append(numbers, x.place.segment)
		}
	}
	return slices.Compact(numbers)
}
