package execution

import (
	"bytes"
	"cmp"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
)

// A scrub reads the whole history on disk in small steps, and corrects the inventory. Without it, damage to batches
// that nobody reads would accumulate until no copy was left. It runs after each start, state transfer and refill,
// whenever damage has been found, and otherwise once a day. It also audits the history, because checksums reveal only
// accidents.
type scrub struct {
	next, last uint64 // These are the batches that are still to be read. next is 0 between scrubs.
	dueAt      uint64 // dueAt is the tick at which the next scrub begins.
	suspect    bool   // suspect is set from the discovery of damage until its extent is known.
	reading    bool   // reading is set during a step.

	audit    archive.Audit
	tree     crypto.Frontier  // tree is the history tree after batch last.
	matching archive.Holdings // matching holds the withdrawn batches that agree with their own links.
	replaced archive.Ranges   // replaced holds the batches that proved copies have replaced since the scrub began.

	guesser *archive.Guesser // guesser is nil unless the scrub has batches without links to read.
}

const (
	scrubTicks = 24 * 3600 * 100

	// A step ends once it has read scrubBytes, counting scrubOverhead for each batch. While the replica executes
	// requests, the steps are busyScrub times smaller.
	scrubBytes    = 4 << 20
	scrubOverhead = 4 << 10
	busyScrub     = 16
)

// CheckHistory makes Refill check the whole history on disk. Call it when part of the history may be damaged.
func (e *Engine) CheckHistory() {
	if s := e.saver; s != nil {
		s.scrub.dueAt = 0
		s.scrub.suspect = true
	}
}

// noteDamage records that a part of batch n cannot be read back. A damaged file holds many batches, so a scrub follows.
func (s *saver) noteDamage(n uint64, part archive.Part) {
	switch {
	case !s.held[part].Contains(n): // The part is already known to be missing.
	case s.scrub.reading:
		// The scrub has found the damage itself, and reread corrects the inventory.
		s.scrub.suspect = true
	default:
		s.held = s.held.Without(archive.Span(n, n))
		s.e.CheckHistory()
	}
}

// scrubStep begins a scrub if one is due, and reads the next few batches.
func (s *saver) scrubStep(busy bool) {
	pass := &s.scrub
	e := s.e

	// A new scrub waits until the links from the last one are on disk, or it would guess them all over again.
	if pass.next == 0 && e.tick >= pass.dueAt && !s.savesLinks() {
		pass.next = 1
		pass.last = s.disk.state.N
		pass.tree = s.disk.frontier
		pass.replaced = nil
		pass.dueAt = e.tick + scrubTicks
		if s.lacksLinks() {
			pass.guesser = &archive.Guesser{Lookup: e.Lookup, MaxCached: e.cfg.MaxCachedResult}
		}
	}
	if pass.next == 0 {
		return
	}

	budget := scrubBytes
	if busy {
		budget /= busyScrub
	}
	if rest := s.disk.counted.Intersect(archive.Span(pass.next, pass.last)); len(rest) > 0 {
		first := rest[0].First
		pass.next = s.reread(first, min(first+uint64(budget/scrubOverhead), pass.last), budget) + 1
		if pass.next <= pass.last {
			return
		}
	}

	s.reinstate(pass.audit.Finish(&pass.tree))
	s.withdraw()

	// If another scrub has been asked for in the meantime, the damage may lie in a part that this one had already read.
	*pass = scrub{dueAt: pass.dueAt, suspect: pass.suspect && pass.dueAt == 0}
}

// lacksLinks reports whether the disk holds batches whose links have to be guessed.
func (s *saver) lacksLinks() bool {
	return len(s.held[archive.Results].Minus(s.held[archive.Proof])) > 0
}

// reread reads the batches from first to last until the budget is used up, and returns the last one that it covered.
func (s *saver) reread(first, last uint64, budget int) uint64 {
	var found archive.Holdings
	var entries []*LogEntry
	var records []*archive.Record

	s.scrub.reading = true
	err := s.scan(first, last+1, true, func(x *LogEntry) bool {
		r := s.e.record(x)
		found.Add(x.Header.N, r.Parts)
		s.scrub.audit.Add(r)
		if s.withdrawn.Contains(x.Header.N) {
			s.reconsider(r, x.batch)
		} else if s.scrub.guesser != nil {
			entries = append(entries, x)
			records = append(records, r)
		}

		budget -= scrubOverhead + r.Size()
		if budget <= 0 {
			last = x.Header.N
		}
		return budget > 0
	})
	s.scrub.reading = false
	s.readErr = cmp.Or(s.readErr, err)
	s.held = s.held.Without(archive.Span(first, last)).Union(found.Without(s.withdrawn))
	s.withdraw()

	if len(records) > 0 {
		s.relink(entries, records)
	}
	return last
}

// relink reconstructs the missing links of some consecutive batches. A guess can be checked only once the later batches
// have theirs, so a second scrub confirms it. From then on, it no longer depends on the older batches.
func (s *saver) relink(entries []*LogEntry, records []*archive.Record) {
	var steps []archive.Step
	for _, r := range records {
		if r.Link != nil {
			steps = append(steps, r.Step())
		}
	}
	prover := s.e.refiller.Prover(entries[len(entries)-1].Header.N, steps)

	for i, record := range records {
		entry := entries[i]
		if !record.Parts.Has(archive.Proof) && prover.Prove(record, entry.batch).Has(archive.Proof) {
			record.Parts = record.Parts.With(archive.Proof)
			s.intake.addLink(entry, linkKnown, record.Link)
		}

		// Only a new guess asks for another scrub. Otherwise one that cannot be confirmed would keep the scrub running.
		guess := s.scrub.guesser.Next(record, entry.batch)
		if guess != nil && (record.Link == nil || !bytes.Equal(guess.Append(nil), record.Link.Append(nil))) {
			s.intake.addLink(entry, linkGuessed, guess)
			s.scrub.dueAt = 0
		}
	}
}

// savesLinks reports whether reconstructed links may be on their way to the disk.
func (s *saver) savesLinks() bool {
	return len(s.intake.links) > 0 || (s.pending != nil && s.pending.links)
}
