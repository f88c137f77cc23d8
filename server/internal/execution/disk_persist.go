package execution

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// An engine that keeps its state on disk saves it at some of its checkpoints. A save updates the application's state,
// the client table, the history and the batch number atomically. After a crash, the batches above that number are read
// from the write-ahead log and executed again, so the vote for a checkpoint normally need not wait for a save.

// StateStore stores an engine's state on disk as sorted key-value pairs. The first byte of a key identifies its
// table. Package storage/state implements it.
type StateStore interface {
	// Get returns the value of a key. The caller may retain the value.
	Get(key []byte) (value []byte, ok bool, err error)
	// Scan calls f for every key in [from, to), in order. The key and value are valid only until f returns. If f
	// returns an error, Scan stops and returns that error. While a large state is loaded, several scans run at once.
	Scan(from, to []byte, f func(key, value []byte) error) error
	NewSave() (Save, error)
}

// Save collects changes to a StateStore and applies them atomically. Within each table, keys must be written in
// strictly ascending order, but writes to different tables may be interleaved. Save is an alias so that a store
// need not import this package.
type Save = interface {
	Put(key, value []byte) error
	Delete(key []byte) error
	// DeleteRange deletes the keys in [from, to) that existed before this save.
	DeleteRange(from, to []byte) error
	// Behind reports whether the disk has fallen behind, so that further writes would block.
	Behind() bool
	// Commit applies either all of the changes or none. Once it has returned nil, they survive a power failure. It may
	// be called from another goroutine.
	Commit() error
	Abort()
}

const (
	defaultSaveBytes   = 96 << 20
	defaultHistoryKeep = 1 << 30
	copySaveBytes      = 64 << 20 // CopyBodies writes about this many bytes of bodies per save
	batchOverhead      = 512      // the bytes charged for each batch on top of its body
	// saveBatches is the number of batches after which a save is due, whatever their size. A restart may have to replay
	// a few hundred more than that.
	saveBatches = 8192

	// saveTurns staggers the replicas' saves. The first save comes up to three quarters of an interval early, depending
	// on the replica's index, so that the replicas roughly take turns. As long as only one of them is slowed down by a
	// save, a quorum continues at full speed.
	saveTurns = 4
)

// saver keeps an engine's state on disk. It runs on the engine's goroutine.
//
// A save passes through three stages. First it is gathered: the saver writes a checkpoint's changes to the store in
// small steps. It is then pending, until the host has taken it with TakeSave and committed it. Finally, Saved marks
// it as durable. A save is not gathered while another is pending, because it builds on what is on disk.
type saver struct {
	e  *Engine
	db StateStore

	bytes     int          // the bytes executed since the last save began
	startedAt uint64       // the batch at which the last save began
	swept     uint64       // the value of position.swept for that save
	wanted    bool         // set by SaveSoon
	headStart int          // how early the first save is, in quarters of an interval; see saveTurns
	disk      position     // describes the durable state; state.N is 0 if there is none
	gathering *save        // the save that is being gathered, or nil
	pending   *PendingSave // the save that is gathered but not yet durable, or nil
	taken     bool         // whether TakeSave has returned pending or readErr
	requiredN uint64       // no checkpoint is reported until a state at or above this batch is durable
	readErr   error        // the error from reading the history on disk, or nil
	// lost is called for each batch that cannot be read back intact. segment is the log segment that should hold the
	// batch, or 0 if the database should.
	lost func(segment uint64, err error)

	held      archive.Holdings // the parts of the history that are intact on disk, as far as is known
	withdrawn archive.Ranges   // the batches on disk that an audit has put in doubt; see disk_withdraw.go

	scrub    scrub
	intake   intake
	refilled archive.Ranges // the batches that have been fetched but not reported yet
	gaveUp   bool           // whether unverifiable batches have been reported
	executed uint64         // the value of Engine.executed at the last call to Refill

	progress progress // the fetched pieces of a state transfer

	unsaved  []*LogEntry      // batches that a state transfer removed from memory before they were saved
	deferred []*message.State // checkpoints to report once the required save is durable

	// These buffers are reused by all saves.
	key, value []byte
	bucket     merkle.Bucket
}

// PendingSave is a save that has been gathered but is not yet durable.
type PendingSave struct {
	disk     position
	bytes    int              // the bytes executed since the previous save
	full     bool             // the save replaces the whole state on disk
	required bool             // checkpoint votes are waiting for the save; see saver.requiredN
	aside    bool             // the save changes only the history or fetched pieces, not the state on disk
	links    bool             // the save has reconstructed links
	gained   archive.Holdings // what the save adds to the history
	replaced archive.Ranges   // the withdrawn batches that the save replaces with proved copies
	save     Save
	err      error
}

// N returns the number of the last batch in the saved state.
func (p *PendingSave) N() uint64 { return p.disk.state.N }

// HasState reports whether the save updates the state on disk. If not, it only changes the history or the fetched
// pieces, and the state on disk may already be beyond N.
func (p *PendingSave) HasState() bool { return !p.aside }

// Urgent reports whether the save must be committed at once, because checkpoint votes or the next save are waiting
// for it. Any other save must be held until its checkpoint is stable. Otherwise, if all replicas restarted, they
// might all have moved past the last stable state, and a lagging replica could not fetch it from anyone.
func (p *PendingSave) Urgent() bool { return p.full || p.required || p.aside }

// Fetched reports whether the saved state was fetched from other replicas.
func (p *PendingSave) Fetched() bool { return p.full }

// Commit makes the save durable. Call it only once and, since it waits for the disk, from a goroutine other than
// the engine's. It also returns any error that occurred while the save was being gathered. After an error the
// replica must halt.
func (p *PendingSave) Commit() error {
	if p.err != nil {
		return p.err
	}
	if err := p.save.Commit(); err != nil {
		return fmt.Errorf("execution: saving the state after batch %d: %w", p.N(), err)
	}
	return nil
}

// TakeSave returns the next save that is ready to be committed, or nil if there is none. It returns each save only
// once. Call Saved after the save's Commit has succeeded.
func (e *Engine) TakeSave() *PendingSave {
	s := e.saver
	if s == nil {
		return nil
	}

	// The pieces of a state transfer are saved independently, and need not wait for a pending save of the state.
	if p := &s.progress; p.saving != nil && !p.taken {
		p.taken = true
		return p.saving
	}

	if s.taken || (s.pending == nil && s.readErr == nil) {
		return nil
	}
	s.taken = true

	// A failed read is passed on as a save whose Commit fails, which makes the host halt the replica.
	if s.readErr != nil {
		return &PendingSave{disk: s.disk, err: s.readErr}
	}
	return s.pending
}

// Saved tells the engine that p is durable.
func (e *Engine) Saved(p *PendingSave) {
	s := e.saver
	if p == s.progress.saving {
		s.progress.saving = nil
		s.progress.taken = false
		return
	}
	if p != s.pending {
		panic(fmt.Sprintf("execution: state %d is durable, but it was not pending (a bug: please report it)", p.N()))
	}

	s.pending = nil
	s.taken = false
	s.adopt(p)
	if p.aside {
		s.refilled = s.refilled.Union(p.gained[archive.Batch])
		s.noteReplaced(p.replaced)
	}

	// The batches that this replica had executed before a transfer may contradict the tree that it has fetched.
	if p.full {
		s.scrub.dueAt = 0
	}

	// The batches up to the saved state no longer have to stay in memory.
	for len(s.unsaved) > 0 && s.unsaved[0].Header.N <= p.N() {
		s.unsaved = s.unsaved[1:]
	}
	e.history.unsavedFrom = p.N() + 1
	e.history.dropSpilled()
	e.history.trim()
	s.keepLogSegments()

	// If another save is due, it starts now rather than at the next checkpoint: there may be no more batches, or the next
	// one may be waiting for the deferred vote. That works only if nothing has been executed since the last checkpoint,
	// because a save takes over all changes so far.
	required := s.requiredN > p.N() && s.requiredN <= e.lastN
	wanted := s.wanted && e.lastN > p.N()
	if (required || wanted) && s.gathering == nil && e.lastN == e.checkpointN && !e.Discarded() {
		s.begin(e.newestCheckpoint(), false)
	}
}

// Abandon drops a save that was taken but not committed, because a fetched state has just been installed. The save
// of the fetched state supersedes it, and takes over its part of the history.
func (e *Engine) Abandon(p *PendingSave) {
	s := e.saver
	if s.gathering == nil || !s.gathering.full {
		panic(fmt.Sprintf("execution: state %d is abandoned, but nothing replaces it (a bug: please report it)", p.N()))
	}

	s.taken = false
	if p != s.pending {
		return // p only carried a read error, which TakeSave will return again.
	}

	if p.save != nil {
		p.save.Abort()
	}
	s.gathering.bytes += p.bytes
	s.pending = nil
}

// SavedN returns the number of the last batch in the durable state, or 0 if there is no such state. Later batches
// are executed again after a restart.
func (e *Engine) SavedN() uint64 {
	if e.saver == nil {
		return 0
	}
	return e.saver.disk.state.N
}

// afterBatch advances the save in progress by one step, or starts a save if one is due. state belongs to the
// checkpoint whose digest has just been completed, or is nil. afterBatch returns the checkpoint to report, or nil.
func (s *saver) afterBatch(exec *consensus.Exec, state *message.State) *message.State {
	s.spill()
	switch {
	case s.gathering != nil:
		s.gather(s.gathering.piece)
	case exec.Checkpoint && s.pending == nil && s.due(exec.N):
		// Execute has just begun to digest this checkpoint. The save needs the roots only for its last write.
		s.begin(s.e.hashing, false)
	}
	return s.report(state)
}

// due reports whether the checkpoint at n should be saved.
func (s *saver) due(n uint64) bool {
	bytes := s.e.cfg.SaveBytes
	batches := saveBatches
	bytes -= bytes * s.headStart / saveTurns
	batches -= batches * s.headStart / saveTurns

	return s.wanted || s.bytes >= bytes || n-s.startedAt >= uint64(batches) || s.requiredN > s.disk.state.N
}

// lacksRequired reports whether the saved state and the write-ahead log may be insufficient to restore the current
// state. This begins when a fetched state replaces this replica's own, or is about to (see RequireSave), and ends
// when a sufficiently recent save is durable. A checkpoint vote promises that this replica's disk alone can restore
// the state, so checkpoints are deferred in the meantime.
func (s *saver) lacksRequired() bool {
	return (s.gathering != nil && s.gathering.full) || (s.pending != nil && s.pending.full) || s.requiredN > s.disk.state.N
}

// RequireSave tells the engine that the log may be deleted up to n although the state on disk is older, because a
// state at n is being fetched. If the replica catches up by executing batches instead, the engine saves the next
// checkpoint, and reports no checkpoint until a state at or above n is durable.
func (e *Engine) RequireSave(n uint64) {
	if e.saver != nil {
		e.saver.requiredN = max(e.saver.requiredN, n)
	}
}

// VoteAwaitsSave reports whether checkpoints are being held back until a save is durable.
func (e *Engine) VoteAwaitsSave() bool { return e.saver != nil && e.saver.lacksRequired() }

// SaveSoon asks the engine to save a checkpoint at the next opportunity.
func (e *Engine) SaveSoon() {
	if e.saver != nil {
		e.saver.wanted = true
	}
}

// report queues state, if it is not nil, and returns the oldest checkpoint in the queue. It returns nil if the
// queue is empty or checkpoints are being deferred.
func (s *saver) report(state *message.State) *message.State {
	if state != nil {
		s.deferred = append(s.deferred, state)
	}
	if s.lacksRequired() || len(s.deferred) == 0 {
		return nil
	}
	return takeFirst(&s.deferred)
}

// abortSave aborts the save that is being gathered, because the state is about to be replaced by the one at n. The
// history in memory will be cleared too, so its unsaved entries up to n are set aside for the next save. That
// includes the entries of a pending save, which may yet be abandoned.
func (s *saver) abortSave(n uint64) {
	s.unsaved = append(s.unsaved, s.e.history.from(s.disk.state.N+1)...)
	s.unsaved = slices.DeleteFunc(s.unsaved, func(x *LogEntry) bool { return x.Header.N > n })

	// What a wrong state has computed must not be saved, not even which requests it has executed. The refill fetches
	// those batches instead.
	if s.e.Discarded() {
		s.unsaved = nil
	}

	if s.gathering != nil {
		s.bytes += s.gathering.bytes
		if s.gathering.save != nil {
			s.gathering.save.Abort()
		}
		s.gathering = nil
	}
}
