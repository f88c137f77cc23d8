package execution

import (
	"bytes"
	"cmp"

	"github.com/pbft-go/pbft/internal/history/archive"
)

// A scrub reads the whole history on disk in small steps, and corrects the inventory. Without it, damage to batches
// that nobody reads would accumulate until no copy was left. It runs after each start, whenever damage has been found,
// and otherwise once a day.
type scrub struct {
	next, last uint64 // These are the batches that are still to be read. next is 0 between scrubs.
	dueAt      uint64 // dueAt is the tick at which the next scrub begins.
	suspect    bool   // suspect is set from the discovery of damage until its extent is known.
	reading    bool   // reading is set during a step.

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
	case !s.held[part].Contains(n):
	case s.scrub.reading:
		s.scrub.suspect = true
	default:
		s.held = s.held.Without(archive.Span(n, n))
		s.e.CheckHistory()
	}
}

// scrubStep begins a scrub if one is due, and reads the next few batches.
func (s *saver) scrubStep(busy bool) {
	c := &s.scrub
	e := s.e
	if c.next == 0 && e.tick >= c.dueAt && !s.savesLinks() {
		c.next = 1
		c.last = s.disk.state.N
		c.dueAt = e.tick + scrubTicks
		if s.lacksLinks() {
			c.guesser = &archive.Guesser{Lookup: e.Lookup, MaxCached: e.cfg.MaxCachedResult}
		}
	}
	if c.next == 0 {
		return
	}
	budget := scrubBytes
	if busy {
		budget /= busyScrub
	}
	if rest := s.disk.counted.Intersect(archive.Span(c.next, c.last)); len(rest) > 0 {
		first := rest[0].First
		c.next = s.reread(first, min(first+uint64(budget/scrubOverhead), c.last), budget) + 1
		if c.next <= c.last {
			return
		}
	}
	*c = scrub{dueAt: c.dueAt, suspect: c.suspect && c.dueAt == 0}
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
		if s.scrub.guesser != nil {
			entries = append(entries, x)
			records = append(records, r)
		}
		budget -= scrubOverhead + r.Size()
		if budget <= 0 {
			last = x.Header.N
		}
		return budget > 0
	})
	s.scrub.reading, s.readErr = false, cmp.Or(s.readErr, err)
	s.held = s.held.Without(archive.Span(first, last)).Union(found)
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
	for i, r := range records {
		x := entries[i]
		if !r.Parts.Has(archive.Proof) && prover.Prove(r, x.batch).Has(archive.Proof) {
			r.Parts = r.Parts.With(archive.Proof)
			s.intake.addLink(x, linkKnown, r.Link)
		}
		l := s.scrub.guesser.Next(r, x.batch)
		if l != nil && (r.Link == nil || !bytes.Equal(l.Append(nil), r.Link.Append(nil))) {
			s.intake.addLink(x, linkGuessed, l)
			s.scrub.dueAt = 0
		}
	}
}

// savesLinks reports whether reconstructed links may be on their way to the disk.
func (s *saver) savesLinks() bool {
	return len(s.intake.links) > 0 || (s.pending != nil && s.pending.links)
}
