package execution

import (
	"fmt"
	"slices"
)

// To gather a state takes as long as hundreds of batches when much of it has changed. So it is
// done in pieces beside later batches, like the digest (checkpoint.go), and from a snapshot.

// save is a save in progress. Until its first write, it has no PendingSave.save.
type save struct {
	PendingSave
	checkpoint checkpoint // what it saves: snapshot and clients are shared with the engine's
	piece      int        // units of work with each batch

	buckets []int // to write
	clients []clientSave
	entries []*LogEntry // for the history on disk
	added   int64       // bytes of entries
}

// A unit of work is less than a microsecond: files are written by another goroutine.
const (
	minUnits  = 32      // in a piece
	idleUnits = 128     // in a piece when there is no batch
	unitBytes = 2 << 10 // that are written in a unit

	maxPieces    = 256 // batches until the state is gathered
	urgentPieces = 64  // the same, while checkpoints are deferred

	spans = 16 // of a history on disk of full size, at least: it is trimmed span by span
)

// begin begins to save the state of a checkpoint; no other save is in progress. The state is
// gathered after half as many batches as there were since the last save.
func (s *saver) begin(c *checkpoint, full bool) {
	e := s.e
	w := &save{
		checkpoint: checkpoint{state: c.state, snapshot: c.snapshot.Share(), frontier: c.frontier, clients: c.clients, epochs: c.epochs},
		buckets:    e.store.TakeUnsaved(full), clients: e.clients.takeUnsaved(full),
	}
	w.checkpoint.clients.users++
	w.bytes, w.full, w.disk = s.bytes, full, position{executed: e.executed, nextID: e.clients.nextID}
	pieces := min(int(c.state.N-s.startedAt)/2, maxPieces)
	if full || s.lacksRequired() {
		pieces = min(pieces, urgentPieces)
	}
	work := len(w.buckets) + clientUnits*len(w.clients) + w.bytes/unitBytes
	w.piece = max(minUnits, work/max(1, pieces))
	s.gathering, s.bytes, s.startedAt, s.headStart, s.wanted = w, 0, c.state.N, 0, false
}

// mustWait reports whether what is on disk is about to change, and the save depends on it.
func (s *saver) mustWait(w *save) bool { return s.pending != nil || w.full && s.progress.saving != nil }

// gather does some units of work. Once all is gathered, the save is pending.
func (s *saver) gather(units int) {
	w := s.gathering
	if s.mustWait(w) {
		return
	}
	if w.save == nil && w.err == nil {
		s.chooseEntries(w)
		if s.trimBefore(w) {
			return
		}
		w.err = s.open(w)
	}
	if w.err == nil && w.save.Behind() {
		return
	}
	for w.err == nil && units > 0 {
		did, err := s.step(w)
		if did == 0 && err == nil {
			break
		}
		units -= did
		w.err = err
	}
	if w.err == nil && (units <= 0 || s.e.hashing != nil && s.e.hashing.state == w.checkpoint.state) {
		return // there is more, or its digest is not complete
	}
	if w.err == nil {
		w.disk.state, w.disk.frontier, w.disk.epochs = *w.checkpoint.state, w.checkpoint.frontier, w.checkpoint.epochs
		w.err = w.disk.put(w.save, &s.e.cfg)
	}
	if w.err != nil {
		w.err = fmt.Errorf("execution: save of the state at %d: %w", w.checkpoint.state.N, w.err)
	}
	w.required = s.requiredN > s.disk.state.N
	s.pending = new(w.PendingSave)
	w.checkpoint.release(s.e.clients)
	s.gathering = nil
}

// step writes the next bucket, client or batch. It returns the units that this took, 0 at the end.
func (s *saver) step(w *save) (units int, err error) {
	switch {
	case len(w.buckets) > 0:
		return s.saveBucket(w, takeFirst(&w.buckets))
	case len(w.clients) > 0:
		return s.saveClient(w, takeFirst(&w.clients))
	case len(w.entries) > 0:
		return s.saveEntry(w, takeFirst(&w.entries))
	}
	return 0, nil
}

// open opens the save at the store, and deletes the old state if the save is a full one.
func (s *saver) open(w *save) (err error) {
	if w.save, err = s.db.NewSave(); err != nil {
		return err
	}
	if w.full {
		for _, t := range []byte{tableBuckets, tableClients, tablePages, tableValues} {
			if err := w.save.DeleteRange([]byte{t}, []byte{t + 1}); err != nil {
				return err
			}
		}
		if err := s.deleteFetched(w.save); err != nil {
			return err
		}
		clear(s.large)
	}
	w.disk.history, w.disk.segments = slices.Clone(s.disk.history), slices.Clone(s.disk.segments)
	if last := len(w.entries) - 1; last >= 0 {
		added := span{w.entries[0].Header.N, w.entries[last].Header.N, w.added}
		list, keep := w.disk.history, s.e.cfg.HistoryKeep
		if k := len(list) - 1; k >= 0 && (keep < 0 || list[k].bytes+added.bytes <= keep/spans) { // it is small
			added.first, added.bytes = list[k].first, list[k].bytes+added.bytes
			list = list[:k]
		}
		w.disk.history = append(list, added)
	}
	return nil
}
