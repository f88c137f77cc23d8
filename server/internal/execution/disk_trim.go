package execution

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/internal/history/archive"
)

// The history on disk has a maximum size. Its oldest part is deleted by a separate save before anything new is
// written, because a nearly full disk has no room for both. A single save would also produce a file that spans the
// oldest and the newest keys, which the store would then have to merge with every file in between.

// newest returns the longest suffix of list whose total size is at most limit bytes, and that size.
func newest[T any](list []T, limit int64, size func(T) int64) (part []T, bytes int64) {
	for i := len(list) - 1; i >= 0; i-- {
		more := size(list[i])
		if bytes+more > limit {
			return list[i+1:], bytes
		}
		bytes += more
	}
	return list, bytes
}

// newestSpans returns the newest spans of the history on disk that together fit into limit bytes. If that would leave
// much of the room unused, as it does after HistoryKeep has been lowered, they begin with a part of the span before.
func (s *saver) newestSpans(limit int64) []span {
	part, bytes := newest(s.disk.history, limit, func(h span) int64 { return h.bytes })

	before := len(s.disk.history) - len(part) - 1
	slack := keepLimit(&s.e.cfg) / spans
	if before >= 0 && limit-bytes > 2*slack {
		if rest := s.shorten(s.disk.history[before], limit-bytes-slack); rest != nil && rest[0].first < rest[0].last {
			return append(rest, part...)
		}
	}
	return part
}

// chooseEntries selects the batches that w adds to the history on disk. These are all batches since the last save
// or, if those exceed HistoryKeep, the newest ones that fit, but at least one.
func (s *saver) chooseEntries(w *save) {
	// For a full save, the history in memory begins after the fetched state, so none of it belongs in the save.
	var later []*LogEntry // the unsaved batches of the in-memory history
	if !w.full {
		later = s.e.history.from(s.disk.state.N + 1)
		later = later[:min(int(w.checkpoint.state.N-s.disk.state.N), len(later))]
	}
	w.entries = slices.Concat(s.unsaved, later)
	w.added = int64(w.bytes)

	if keep := s.e.cfg.HistoryKeep; keep >= 0 && w.added > keep {
		all := w.entries
		if last := len(all) - 1; last >= 0 {
			keep = max(keep, all[last].diskSize())
		}
		w.entries, w.added = newest(all, keep, (*LogEntry).diskSize)
		if dropped := len(all) - len(w.entries); dropped > 0 {
			w.disk.floor = all[dropped-1].Header.N + 1
		}
	}
}

// trimBefore starts a trim of the history on disk if there is no room for what w adds, and reports whether it did.
// In that case w must wait until the trim is durable.
func (s *saver) trimBefore(w *save) bool {
	keep := s.e.cfg.HistoryKeep
	if keep < 0 {
		return false
	}

	history := s.newestSpans(keep - w.added)
	if slices.Equal(history, s.disk.history) {
		return false
	}
	s.pending = s.trimTo(history)
	return true
}

// trimTo returns a save that only deletes the part of the history on disk that precedes the given spans.
func (s *saver) trimTo(history []span) *PendingSave {
	pending := &PendingSave{disk: s.disk, aside: true}
	to := s.disk.state.N + 1
	if len(history) > 0 {
		to = history[0].first
	}

	// Raising the floor keeps Refill from fetching the deleted batches again.
	pending.disk.history = history
	pending.disk.floor = max(s.disk.floor, s.disk.counted.Intersect(pending.disk.trimmed()).Bounds().Last+1)
	pending.disk.segments = slices.DeleteFunc(slices.Clone(s.disk.segments), func(x segment) bool { return x.last < to })

	// Each table is deleted from its very start, which makes the store remove the files at once, however small they are.
	// That includes any keys and files that an old release has left before the history.
	pending.save, pending.err = s.db.NewSave()
	for _, table := range []byte{tableHistory, tableBodies, tableOutputs, tableLinks} {
		if pending.err == nil {
			pending.err = pending.save.DeleteRange([]byte{table}, keyOf(nil, table, to))
		}
	}

	if pending.err == nil {
		pending.err = s.putPosition(pending)
	}
	if pending.err != nil {
		pending.err = fmt.Errorf("execution: trimming the history on disk: %w", pending.err)
	}
	return pending
}

// TrimHistory trims the history on disk immediately if HistoryKeep has been lowered. Call it after Open and before
// the first batch, so that a replica that starts on a full disk frees space before it needs any. It blocks until
// the trim is durable.
func (e *Engine) TrimHistory() error {
	s := e.saver
	keep := e.cfg.HistoryKeep
	if s == nil || keep < 0 || len(s.disk.history) == 0 {
		return nil
	}

	history := s.newestSpans(keep)
	if len(history) == 0 {
		history = s.shorten(s.disk.history[len(s.disk.history)-1], keep)
	}
	if len(history) > 0 && history[0].first == s.disk.history[0].first {
		return nil
	}

	p := s.trimTo(history)
	if err := p.Commit(); err != nil {
		return err
	}

	s.adopt(p)
	s.keepLogSegments()
	return nil
}

// shorten returns the newest part of a span, cut down to about limit bytes but to no fewer than one batch. It
// returns nil if that part is lost.
func (s *saver) shorten(h span, limit int64) (list []span) {
	count := h.last - h.first + 1
	kept := max(uint64(float64(count)*float64(limit)/float64(h.bytes)), 1)
	from := h.last + 1 - min(kept, count)

	if rest := s.held[archive.Batch].Intersect(archive.Span(from, h.last)); len(rest) > 0 { // There may be a gap at from.
		list = []span{{first: rest[0].First, last: h.last, bytes: min(limit, h.bytes)}}
	}
	return list
}
