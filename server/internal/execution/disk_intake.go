package execution

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/pbft-go/pbft/internal/history/archive"
)

// An intake collects additions to the old part of the history, so that many of them can be saved at once.
type intake struct {
	records map[uint64]*archive.Record
	links   map[uint64][]byte // links holds reconstructed links, encoded.
	batches archive.Ranges    // batches holds the numbers of the records.
	proved  archive.Ranges    // proved holds those that were accepted as replacements for withdrawn batches.
	bytes   int
	steps   int // steps counts the calls to Refill that have found the intake waiting.
}

const (
	// An intake is saved once it has reached either limit, or when no more additions are expected.
	intakeBytes = 4 << 20
	intakeSteps = 50
)

func (in *intake) grow(bytes int) {
	if in.bytes == 0 {
		in.records = make(map[uint64]*archive.Record)
		in.links = make(map[uint64][]byte)
	}
	in.bytes += batchOverhead + bytes
}

func (in *intake) add(r *archive.Record) {
	in.grow(r.Size())
	in.records[r.Header.N] = r
	in.batches = in.batches.Union(archive.Span(r.Header.N, r.Header.N))
}

func (in *intake) addLink(x *LogEntry, kind byte, l *archive.Link) {
	in.grow(l.Size())
	in.links[x.Header.N] = encodeLink(&x.Digest, kind, l)
}

// saveIntake empties the intake into a save. It leaves out the batches for which a history of limit bytes has no room.
func (s *saver) saveIntake(limit int64) *PendingSave {
	in := s.intake
	pending := &PendingSave{disk: s.disk, aside: true, links: len(s.intake.links) > 0}
	s.intake = intake{}
	pending.disk.history = slices.Clone(s.disk.history)

	numbers := slices.AppendSeq(slices.Collect(maps.Keys(in.records)), maps.Keys(in.links))
	slices.Sort(numbers)
	numbers = slices.Compact(numbers)

	// Room is given to the newest batches first. Once one does not fit, the floor rises above it, so that it and the
	// older ones are not fetched again.
	entries := make(map[uint64]*LogEntry, len(in.records))
	for _, n := range slices.Backward(numbers) {
		record := in.records[n]
		if record == nil || n < pending.disk.floor {
			continue
		}

		entry := s.e.entryOf(record)
		fits := pending.disk.count(n, entry.diskSize(), limit, keepLimit(&s.e.cfg)/spans)
		if fits {
			entries[n] = entry
		} else {
			pending.disk.floor = n + 1
		}
	}

	// Writing needs a second pass, because a save takes its keys in ascending order.
	pending.save, pending.err = s.db.NewSave()
	for i := 0; i < len(numbers) && pending.err == nil; i++ {
		n := numbers[i]
		if x := entries[n]; x != nil {
			pending.err = s.saveOld(pending, x, in.records[n].Body)
		} else if held := s.held.Of(n); in.links[n] != nil && held != 0 && !held.Has(archive.Proof) {
			// A reconstructed link is kept only for a batch that is still on disk, and never replaces a known link.
			pending.err = pending.save.Put(keyOf(nil, tableLinks, n), in.links[n])
			if in.links[n][checksumBytes] == linkKnown {
				pending.gained.Add(n, 1<<archive.Proof)
			}
		}
	}

	if pending.err == nil {
		pending.replaced = in.proved.Intersect(pending.gained[archive.Batch])
		pending.err = s.putPosition(pending)
	}
	if pending.err != nil {
		pending.err = fmt.Errorf("execution: adding old batches to the history on disk: %w", pending.err)
	}
	return pending
}

// saveOld writes an old batch, or only its outputs and its link if the disk has the rest.
func (s *saver) saveOld(p *PendingSave, entry *LogEntry, body []byte) error {
	n := entry.Header.N
	if _, err := s.saveAttachments(p, entry); err != nil {
		return err
	}

	// Nothing may remain of a withdrawn batch, even where the new record has less.
	for table, value := range map[byte][]byte{tableOutputs: entry.outputs, tableLinks: entry.link} {
		if value != nil || !s.withdrawn.Contains(n) {
			continue
		}
		if err := p.save.Delete(keyOf(nil, table, n)); err != nil {
			return err
		}
	}

	if s.disk.counted.Contains(n) {
		for own := range s.e.batchesIn(n, n, false) {
			same := own.Digest == entry.Digest && own.TimeUS == entry.TimeUS && slices.Equal(own.outcomes, entry.outcomes)
			if same && s.held[archive.Batch].Contains(n) {
				return nil
			}
			entry.View = own.View // The view is not agreed data, so only the replica's own entry has it.
		}
	}

	err := p.save.Put(keyOf(nil, tableHistory, n), appendEntry(nil, entry, logPlace{}))
	if err != nil || entry.null {
		return err
	}
	return p.save.Put(keyOf(nil, tableBodies, n), body)
}

// ImportHistory adds verified records to the history on disk, regardless of HistoryKeep, and blocks until they are
// durable. They must precede the saved state, and no save may be in progress.
func (e *Engine) ImportHistory(records []*archive.Record) error {
	s := e.saver
	afterState := func(r *archive.Record) bool { return r.Header.N > s.disk.state.N }
	if s == nil || !s.atRest() || slices.ContainsFunc(records, afterState) {
		return errors.New("execution: a history can be imported only after the state that follows it has been saved")
	}

	for _, r := range records {
		s.intake.add(r)
	}
	s.disk.floor = 0
	p := s.saveIntake(math.MaxInt64)
	if err := p.Commit(); err != nil {
		return err
	}

	s.adopt(p)
	return nil
}
