package execution

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A batch stays in the in-memory history until a save has written it, and under load the unsaved batches exceed
// HistoryBytes. But a save does not need a body that the write-ahead log retains; it only needs the body's location. So
// such bodies are spilled: the entry keeps the header, the outcomes and the location in the log, and drops the rest.

// isSpilled reports whether an entry of the in-memory history has dropped its body because the log holds it.
func (x *LogEntry) isSpilled() bool { return x.place.segment != 0 }

// spill spills the oldest unsaved bodies until the in-memory history is within its limit.
func (s *saver) spill() {
	h := &s.e.history
	log := s.e.cfg.Bodies

	// As long as the oldest entry has been saved, trim can make room without spilling.
	if log == nil || h.bytes <= h.limit || h.entries[0].Header.N < h.unsavedFrom {
		return
	}

	for rest := h.from(h.spillFrom); h.bytes > h.limit && len(rest) > 1; rest = rest[1:] {
		entry := rest[0]
		h.spillFrom = entry.Header.N + 1
		if entry.batch == nil {
			continue
		}

		if segment, offset, ok := log.Find(entry.Digest); ok {
			h.bytes -= entry.size()
			entry.batch = &message.Batch{Header: entry.Header, Digest: entry.Digest}
			entry.place = logPlace{segment: segment, offset: offset}
			h.bytes += entry.size()
		}
	}
}

// withBody returns x itself if it is not spilled, and otherwise a copy with the body read back from the log. It
// returns nil if the log has lost the body. s may be nil, since nothing is spilled without a saver.
func (s *saver) withBody(x *LogEntry) *LogEntry {
	if !x.isSpilled() {
		return x
	}

	whole := *x
	if err := s.addBody(&whole); err != nil {
		s.lost(x.place.segment, err)
		return nil
	}
	return &whole
}

// dropSpilled removes the spilled entries that have been saved, along with all older entries. From then on, the
// history on disk alone determines how long their bodies stay in the log.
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

// spilledSegments appends the numbers of the log segments that hold spilled bodies.
func (s *saver) spilledSegments(numbers []uint64) []uint64 {
	for _, x := range slices.Concat(s.unsaved, s.e.history.entries) {
		if x.isSpilled() {
			numbers = append(numbers, x.place.segment)
		}
	}
	return slices.Compact(numbers)
}
