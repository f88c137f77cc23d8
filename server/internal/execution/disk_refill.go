package execution

import (
	"cmp"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// This file connects the history to the Refiller, which fetches what is missing from other replicas.

// Refilled reports a set of batches that were missing or damaged.
type Refilled struct {
	Range        // the first and the last batch of the set
	Batches int  // the number of batches in the set
	Found   bool // true if they are now on disk, false if no other replica's copy could be verified
	Left    int  // the number of batches that are still to be fetched
}

// Refill does the next step of checking the history on disk and filling its gaps. Call it after Tick, and call TakeSave
// afterwards. It uses post to send queries to other replicas; pass their answers to ReceiveHistory.
func (e *Engine) Refill(post Post) {
	s := e.saver
	if s == nil || s.readErr != nil {
		return
	}

	// Scrubbing and refilling share the engine's goroutine with execution, so they slow down while operations arrive.
	busy := e.executed != s.executed
	s.executed = e.executed

	if !(historyStore{e}).Full() {
		s.scrubStep(busy)
	}
	e.refiller.Tick(e.tick, e.cfg.Members(e.epochs.now), busy, post)

	if s.intake.bytes > 0 {
		s.intake.steps++
	}
	s.saveRefill()

	if s.pending == nil && s.intake.bytes == 0 && e.refiller.Idle() {
		s.endRefill()
	}
}

// ReceiveHistory handles an answer to a query that Refill sent. tick is the current time, which may be later than that
// of the last call to Tick. Call TakeSave afterwards.
func (e *Engine) ReceiveHistory(from message.ReplicaID, m message.Message, tick uint64, post Post) {
	if m, ok := m.(*message.HistoryAnswer); ok && e.saver != nil {
		e.refiller.Receive(int(from), m, tick, post)
		e.saver.saveRefill()
	}
}

// atRest reports whether no save is in progress or overdue.
func (s *saver) atRest() bool { return s.gathering == nil && s.pending == nil && !s.lacksRequired() }

// saveRefill saves the intake when that is due, and trims the history if an earlier intake has made it too large.
func (s *saver) saveRefill() {
	if !s.atRest() || s.readErr != nil {
		return
	}

	keep := keepLimit(&s.e.cfg)
	if history := s.newestSpans(keep); len(history) > 0 && !slices.Equal(history, s.disk.history) {
		s.pending = s.trimTo(history)
		return
	}

	in := &s.intake
	atLimit := in.bytes >= intakeBytes || in.steps >= intakeSteps
	complete := in.bytes > 0 && s.e.refiller.Idle() && s.scrub.guesser == nil

	// Even an empty intake saves the inventory, so that a restart does not undo the verdict of an audit.
	if atLimit || complete || !slices.Equal(s.withdrawn, s.disk.withdrawn) {
		s.pending = s.saveIntake(keep)
	}
}

// endRefill reports what has been achieved, once there is nothing more to fetch for now.
func (s *saver) endRefill() {
	status := s.e.refiller.Status()
	report := func(batches archive.Ranges, found bool) {
		if tell := s.e.cfg.Refilled; tell != nil && len(batches) > 0 {
			tell(Refilled{
				Range:   Range(batches.Bounds()),
				Batches: int(batches.Count()),
				Found:   found,
				Left:    int(status.Missing.Count()),
			})
		}
	}

	// Until the gap was filled, the batches before it could not be audited, and the links after it could not be guessed.
	report(s.refilled, true)
	if len(s.refilled) > 0 {
		s.scrub.dueAt = 0
	}
	s.refilled = nil

	if !s.gaveUp && len(status.Missing) == 0 { // This is reported only once, because a liar could cause it at will.
		report(status.Unconfirmed, false)
		s.gaveUp = len(status.Unconfirmed) > 0
	}
}

// HistoryStatus describes how complete the history on disk is.
type HistoryStatus struct {
	RefillStatus
	Held    archive.Holdings
	Wanted  archive.Ranges // Wanted holds the batches that should be on disk. Later ones are in the write-ahead log.
	Suspect bool           // Suspect is set if damage has been found, and Held does not reflect all of it yet.

	Oldest uint64 // Oldest is the first batch that has been stored and not trimmed, even if it is damaged.
	Roomy  bool   // Roomy is set if the history is too small for HistoryKeep to explain a missing beginning.
}

// HistoryStatus returns the state of the history on disk, or nil if the engine has no disk.
func (e *Engine) HistoryStatus() *HistoryStatus {
	s := e.saver
	if s == nil {
		return nil
	}

	// The write-ahead log normally has the batches after the saved state, but not those that a transfer has skipped.
	last := s.disk.state.N
	if s.lacksRequired() {
		last = e.lastN
	}

	return &HistoryStatus{
		RefillStatus: e.refiller.Status(), Held: e.Holdings(),
		Wanted: archive.Span(s.disk.floor, last), Suspect: s.scrub.suspect,
		Oldest: cmp.Or(e.HistoryFirst(), last+1), Roomy: e.SavedHistoryBytes() < keepLimit(&e.cfg)/2,
	}
}

// historyStore implements RefillStore. An engine without a disk only serves its history.
type historyStore struct{ *Engine }

func (h historyStore) Frontier() *crypto.Frontier { return &h.frontier }
func (h historyStore) Withdrawn() archive.Ranges  { return h.saver.withdrawn }

// Add notes at once whether the record is a replacement. One that was accepted before its batch was withdrawn may lack
// a proof, and so leaves the batch withdrawn.
func (h historyStore) Add(r *archive.Record) {
	in := &h.saver.intake
	in.add(r)
	if n := r.Header.N; h.saver.withdrawn.Contains(n) {
		in.proved = in.proved.Union(archive.Span(n, n))
	}
}

// Full also reports true while the state is being replaced, which is more urgent.
func (h historyStore) Full() bool {
	return h.saver.intake.bytes >= intakeBytes || h.transfer != nil || h.Discarded()
}

func (h historyStore) Record(n uint64, body bool) *archive.Record {
	for r := range h.Records(n, n, body) {
		return r
	}
	return nil
}

func (h historyStore) Guessing() bool {
	s := h.saver
	return s != nil && s.lacksLinks() && (s.scrub.guesser != nil || s.scrub.dueAt == 0)
}

// Wanted leaves out the batches that are on their way to the disk, so that they are not fetched twice.
func (h historyStore) Wanted() archive.Ranges {
	s := h.saver
	floor := s.disk.floor
	saving := s.intake.batches
	if p := s.pending; p != nil {
		floor = p.disk.floor
		saving = saving.Union(p.gained[archive.Batch])
	}
	return archive.Span(floor, s.disk.state.N).Minus(saving)
}
