package execution

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// When much of the state has changed, gathering a save takes as long as executing hundreds of batches. So, like the
// digest (see checkpoint.go), a save is gathered from a snapshot in small steps between later batches.

// save is a save that is being gathered. PendingSave.save is nil until the first write.
type save struct {
	PendingSave
	checkpoint checkpoint // the state being saved; it shares its snapshots with the engine's checkpoint
	piece      int        // the units of work to do with each batch

	delta   *merkle.Delta
	buckets []int // the buckets still to be written
	clients []clienttable.Unsaved
	entries []*LogEntry // the batches still to be added to the history on disk
	added   int64       // the size of all batches that the save adds, in bytes
}

// Saves are paced in units of work. A unit takes less than a microsecond, since another goroutine writes the files.
const (
	minUnits  = 32      // the minimum number of units per batch
	idleUnits = 128     // the number of units per call to Advance
	unitBytes = 2 << 10 // writing this many bytes counts as one unit

	maxPieces    = 256 // a save is spread over at most this many batches
	urgentPieces = 64  // the same limit while checkpoints are deferred

	// The history on disk is trimmed one span at a time. Spans are merged only up to 1/spans of HistoryKeep.
	spans = 16
)

// begin starts saving the state of checkpoint c. No other save may be gathering. The work is spread over at most
// half as many batches as have been executed since the last save.
func (s *saver) begin(c *checkpoint, full bool) {
	e := s.e
	delta := merkle.TakeDelta(e.store, uint16(s.swept), full)
	s.swept += uint64(delta.Swept) // If this save is dropped, a full one follows, so no bucket is passed over.

	w := &save{
		checkpoint: checkpoint{state: c.state, snapshot: c.snapshot.Share(),
			frontier: c.frontier, clients: c.clients.Share(), epochs: c.epochs},
		delta: delta, buckets: delta.Buckets, clients: e.clients.TakeUnsaved(full),
	}
	w.bytes = s.bytes
	w.full = full
	w.disk = position{executed: e.executed, nextID: e.clients.LastID(), swept: s.swept}

	// A save for which checkpoint votes have to wait is done in larger steps.
	pieces := min(int(c.state.N-s.startedAt)/2, maxPieces)
	if full || s.lacksRequired() {
		pieces = min(pieces, urgentPieces)
	}
	work := len(w.buckets) + clientUnits*len(w.clients) + w.bytes/unitBytes
	w.piece = max(minUnits, work/max(1, pieces))

	s.gathering = w
	s.bytes = 0
	s.startedAt = c.state.N
	s.headStart = 0
	s.wanted = false
}

// mustWait reports whether w has to wait because it depends on data on disk that another save is about to change.
func (s *saver) mustWait(w *save) bool {
	return s.pending != nil || (w.full && s.progress.saving != nil)
}

// gather does the given number of units of work. Once everything has been gathered, the save becomes pending.
func (s *saver) gather(units int) {
	w := s.gathering
	if s.mustWait(w) {
		return
	}

	// The save is opened only now that no other is pending, because it extends the history on disk. If that has to be
	// trimmed first, a later call comes back here.
	if w.save == nil && w.err == nil {
		s.chooseEntries(w)
		if s.trimBefore(w) {
			return
		}
		w.err = s.open(w)
	}

	// Writing to a disk that has fallen behind would block execution.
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

	// If the units are used up, there may be more to write. The position comes last and holds the checkpoint's roots,
	// so it must also wait for the digest.
	digesting := s.e.hashing != nil && s.e.hashing.state == w.checkpoint.state
	if w.err == nil && (units <= 0 || digesting) {
		return
	}

	if w.err == nil {
		w.disk.state = *w.checkpoint.state
		w.disk.frontier = w.checkpoint.frontier
		w.disk.epochs = w.checkpoint.epochs
		w.err = s.putPosition(&w.PendingSave)
	}
	if w.err != nil {
		w.err = fmt.Errorf("execution: saving the state after batch %d: %w", w.checkpoint.state.N, w.err)
	}

	// A save that has failed becomes pending too, so that the host learns of the error from Commit.
	w.required = s.requiredN > s.disk.state.N
	s.pending = new(w.PendingSave)
	w.checkpoint.release()
	s.gathering = nil
}

// step writes the next bucket, client or batch. It returns the units of work done, or 0 if nothing was left.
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

// open starts the save in the StateStore and extends the list of history spans. A full save first deletes the old
// state.
func (s *saver) open(w *save) (err error) {
	if w.save, err = s.db.NewSave(); err != nil {
		return err
	}

	if w.full {
		for _, table := range []byte{tableBuckets, tableClients, tablePages, tableValues} {
			if err := w.save.DeleteRange([]byte{table}, []byte{table + 1}); err != nil {
				return err
			}
		}
		if err := s.deleteFetched(w.save); err != nil {
			return err
		}
	}

	w.disk.history = slices.Clone(s.disk.history)
	w.disk.segments = slices.Clone(s.disk.segments)
	w.disk.counted = s.disk.counted
	w.disk.floor = max(w.disk.floor, s.disk.floor)

	if last := len(w.entries) - 1; last >= 0 {
		added := span{first: w.entries[0].Header.N, last: w.entries[last].Header.N, bytes: w.added}
		list := w.disk.history
		keep := s.e.cfg.HistoryKeep

		// Small spans are merged, or the list in the position would grow with every save.
		if k := len(list) - 1; k >= 0 && (keep < 0 || list[k].bytes+added.bytes <= keep/spans) {
			added.first = list[k].first
			added.bytes += list[k].bytes
			list = list[:k]
		}
		w.disk.history = append(list, added)
	}

	return s.dropSwept(w)
}
