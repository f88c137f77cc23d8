package execution

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/execution/merkle"
	"github.com/pbft-go/pbft/server/message"
)

// An engine that keeps its state on disk saves it at some checkpoints. State, client table,
// history and the number of the batch change there atomically. After a crash the batches
// above that number are read from the write-ahead log and executed again. So a checkpoint's
// vote need not wait for its save.

// StateStore has an engine's state on disk, as sorted keys with values. The first byte of a
// key is its table. Package storage/state implements it.
type StateStore interface {
	// Get reads one key; the caller keeps the value.
	Get(key []byte) (value []byte, ok bool, err error)
	// Scan calls f for every key in [from, to), in order. Key and value are valid until f
	// returns. An error of f ends the scan and is returned.
	Scan(from, to []byte, f func(key, value []byte) error) error
	NewSave() (Save, error)
}

// Save gathers changes of a StateStore and makes all of them atomically. The keys of each
// table rise strictly; calls for several tables may alternate. It is an alias, so that a
// store need not import this package.
type Save = interface {
	Put(key, value []byte) error
	Delete(key []byte) error
	// DeleteRange deletes the keys in [from, to) that were there before the save.
	DeleteRange(from, to []byte) error
	// Behind reports whether the calls are ahead of the disk: more of them would wait for it.
	Behind() bool
	// Commit makes the changes, all or none. Once it returns nil, they survive a loss of
	// power. It may run in another goroutine.
	Commit() error
	Abort()
}

const (
	defaultSaveBytes   = 96 << 20
	defaultHistoryKeep = 1 << 30
	copySaveBytes      = 64 << 20 // of bodies that CopyBodies writes in one save
	batchOverhead      = 512      // bytes that a batch counts beside its body
	saveBatches        = 8192     // from one save to the next at most; a crash may repeat a few hundred more

	// The first save comes up to three quarters of an interval early, so that replicas roughly
	// take turns: while only one of them is slowed down, a quorum goes on at full speed.
	saveTurns = 4
)

// saver keeps an engine's state on disk.
type saver struct {
	e  *Engine
	db StateStore

	bytes     int          // executed since the last save began
	startedAt uint64       // the batch at which it began
	wanted    bool         // see SaveSoon
	headStart int          // see saveTurns; 0 after the first save
	large     []bool       // by bucket: it has long values on disk
	disk      position     // of the durable state; state.N 0: there is none
	gathering *save        // the save in progress, or nil
	pending   *PendingSave // gathered, but not durable yet, or nil
	taken     bool         // TakeSave returned pending or readErr
	requiredN uint64       // a state from here on must be durable before a checkpoint is reported
	readErr   error        // of the history on disk
	// lost is called for each batch that cannot be read back as it was saved, with the segment
	// of the log where it should be, 0: the database.
	lost     func(segment uint64, err error)
	refill   refill // of such batches
	executed int    // bytes, since the last call of Refill

	progress progress // of a transfer

	unsaved  []*LogEntry      // removed from the history in memory before they were saved
	deferred []*message.State // checkpoints to report once the required save is durable

	// Memory that all saves use.
	key, value []byte
	bucket     merkle.Bucket
	values     []merkle.LongValue
}

// PendingSave is a state that is gathered, but not durable yet.
type PendingSave struct {
	disk     position
	bytes    int  // executed since the save before
	full     bool // it replaces the whole state on disk
	required bool // see saver.requiredN
	aside    bool // it changes the history or the pieces of another state, not the one on disk
	refilled []uint64
	save     Save
	err      error
}

// N returns the number of its last batch.
func (p *PendingSave) N() uint64 { return p.disk.state.N }

// HasState reports whether it replaces the state on disk. Otherwise it has history or fetched pieces, and the
// disk may be beyond N by now.
func (p *PendingSave) HasState() bool { return !p.aside }

// Urgent reports whether to commit at once: the replica votes for no checkpoint before, or the
// next save waits for it. Any other state must wait until its checkpoint is stable. Else, if
// all replicas restarted, a lagging one could get the last stable state from nobody, as the
// others would only have later ones.
func (p *PendingSave) Urgent() bool { return p.full || p.required || p.aside }

// Fetched reports whether the state came from other replicas.
func (p *PendingSave) Fetched() bool { return p.full }

// Commit makes the state durable. It waits for the disk: call it once, from another goroutine
// than the engine's. It also returns an error that occurred while the state was gathered.
// After an error the replica must halt.
func (p *PendingSave) Commit() error {
	if p.err != nil {
		return p.err
	}
	if err := p.save.Commit(); err != nil {
		return fmt.Errorf("execution: save of the state at %d: %w", p.N(), err)
	}
	return nil
}

// TakeSave returns each gathered state once, to be committed, and nil if there is none. When
// Commit has returned nil, call Saved.
func (e *Engine) TakeSave() *PendingSave {
	s := e.saver
	if s == nil {
		return nil
	}
	if p := &s.progress; p.saving != nil && !p.taken {
		p.taken = true
		return p.saving
	}
	if s.taken || s.pending == nil && s.readErr == nil {
		return nil
	}
	s.taken = true
	if s.readErr != nil {
		return &PendingSave{disk: s.disk, err: s.readErr}
	}
	return s.pending
}

// Saved notes that a state is durable.
func (e *Engine) Saved(p *PendingSave) {
	s := e.saver
	if p == s.progress.saving {
		s.progress.saving, s.progress.taken = nil, false
		return
	}
	if p != s.pending {
		panic(fmt.Sprintf("execution: state %d is durable, but it was not pending (a bug: please report it)", p.N()))
	}
	s.pending, s.taken = nil, false
	s.disk = p.disk
	s.endRefill(p.refilled)
	for len(s.unsaved) > 0 && s.unsaved[0].Header.N <= p.N() {
		s.unsaved = s.unsaved[1:]
	}
	e.history.unsavedFrom = p.N() + 1
	e.history.dropSpilled()
	e.history.trim()
	s.keepLogSegments()
	due := s.requiredN > p.N() && s.requiredN <= e.lastN || s.wanted && e.lastN > p.N()
	if due && s.gathering == nil && e.lastN == e.checkpointN && !e.Discarded() {
		s.begin(e.newestCheckpoint(), false) // No batch may come, or the next one waits for the deferred vote.
	}
}

// Abandon drops a save that was taken but not committed, because a fetched state has just been
// installed. The save of that state replaces all of it, and takes over its part of the history.
func (e *Engine) Abandon(p *PendingSave) {
	s := e.saver
	if s.gathering == nil || !s.gathering.full {
		panic(fmt.Sprintf("execution: state %d is abandoned, but nothing replaces it (a bug: please report it)", p.N()))
	}
	s.taken = false
	if p != s.pending {
		return // It only carried an error, which TakeSave returns again.
	}
	if p.save != nil {
		p.save.Abort()
	}
	s.gathering.bytes += p.bytes
	s.pending = nil
}

// SavedN returns the last batch of the durable state, or 0. A restart executes later ones again.
func (e *Engine) SavedN() uint64 {
	if e.saver == nil {
		return 0
	}
	return e.saver.disk.state.N
}

// afterBatch does a piece of the save in progress, or begins one. state is that of a checkpoint
// whose digest is complete now, or nil. It returns the checkpoint to report, or nil.
func (s *saver) afterBatch(x *consensus.Exec, state *message.State) *message.State {
	bytes := batchOverhead
	if x.Batch != nil {
		bytes += len(x.Batch.Body)
	}
	s.bytes += bytes
	s.executed += bytes
	s.spill()
	switch {
	case s.gathering != nil:
		s.gather(s.gathering.piece)
	case x.Checkpoint && s.pending == nil && s.due(x.N):
		s.begin(s.e.hashing, false)
	}
	return s.report(state)
}

// due reports whether to save the checkpoint at n.
func (s *saver) due(n uint64) bool {
	bytes, batches := s.e.cfg.SaveBytes, saveBatches
	bytes -= bytes * s.headStart / saveTurns
	batches -= batches * s.headStart / saveTurns
	return s.wanted || s.bytes >= bytes || n-s.startedAt >= uint64(batches) || s.requiredN > s.disk.state.N
}

// lacksRequired reports whether the state and the log on disk do not lead to the present
// state: one of other replicas replaced it, or was about to (RequireSave), and no save of it is
// durable. A checkpoint vote promises that this disk alone can restore the state. So until then
// checkpoints are deferred.
func (s *saver) lacksRequired() bool {
	return s.gathering != nil && s.gathering.full || s.pending != nil && s.pending.full || s.requiredN > s.disk.state.N
}

// RequireSave notes that the log up to n may be deleted, while the state on disk is older,
// because a state at n is being fetched. If the batches come first, the next checkpoint is
// saved, and none is reported before that is durable.
func (e *Engine) RequireSave(n uint64) {
	if e.saver != nil {
		e.saver.requiredN = max(e.saver.requiredN, n)
	}
}

// VoteAwaitsSave reports whether checkpoints are held back until a state is durable.
func (e *Engine) VoteAwaitsSave() bool { return e.saver != nil && e.saver.lacksRequired() }

// SaveSoon makes the engine save the next checkpoint that it can.
func (e *Engine) SaveSoon() {
	if e.saver != nil {
		e.saver.wanted = true
	}
}

// report returns the checkpoint to report: the given one, or else the oldest deferred one.
func (s *saver) report(state *message.State) *message.State {
	if state != nil {
		s.deferred = append(s.deferred, state)
	}
	if s.lacksRequired() || len(s.deferred) == 0 {
		return nil
	}
	return takeFirst(&s.deferred)
}

// abortSave aborts the save in progress, because its state is replaced. The history in memory
// is, too: its unsaved entries are kept for the next save, up to the new state at n. That includes
// those of a pending save, which may yet be abandoned.
func (s *saver) abortSave(n uint64) {
	s.unsaved = append(s.unsaved, s.e.history.from(s.disk.state.N+1)...)
	s.unsaved = slices.DeleteFunc(s.unsaved, func(x *LogEntry) bool { return x.Header.N > n })
	if s.gathering != nil {
		s.bytes += s.gathering.bytes
		if s.gathering.save != nil {
			s.gathering.save.Abort()
		}
		s.gathering = nil
	}
}
