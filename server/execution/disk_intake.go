package execution

import (
	"cmp"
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
	in.records[r.Header.N], in.batches = r, in.batches.Union(archive.Span(r.Header.N, r.Header.N))
}

func (in *intake) addLink(x *LogEntry, kind byte, l *archive.Link) {
	in.grow(l.Size())
	in.links[x.Header.N] = encodeLink(&x.Digest, kind, l)
}

// saveIntake empties the intake into a save. It leaves out the batches for which a history of limit bytes has no room.
func (s *saver) saveIntake(limit int64) *PendingSave {
	in := s.intake
	p := &PendingSave{disk: s.disk, aside: true, links: len(s.intake.links) > 0}
	s.intake = intake{}
	p.disk.history = slices.Clone(s.disk.history)
	numbers := slices.AppendSeq(slices.Collect(maps.Keys(in.records)), maps.Keys(in.links))
	slices.Sort(numbers)
	numbers = slices.Compact(numbers)
	entries := make(map[uint64]*LogEntry, len(in.records))
	for _, n := range slices.Backward(numbers) {
		if r := in.records[n]; r != nil && n >= p.disk.floor {
			if x := s.e.entryOf(r); p.disk.count(n, x.diskSize(), limit, keepLimit(&s.e.cfg)/spans) {
				entries[n] = x
			} else {
				p.disk.floor = n + 1
			}
		}
	}
	p.save, p.err = s.db.NewSave()
	for i := 0; i < len(numbers) && p.err == nil; i++ {
		n := numbers[i]
		if x := entries[n]; x != nil {
			p.err = s.saveOld(p, x, in.records[n].Body)
		} else if held := s.held.Of(n); in.links[n] != nil && held != 0 && !held.Has(archive.Proof) {
			p.err = p.save.Put(keyOf(nil, tableLinks, n), in.links[n])
			if in.links[n][checksumBytes] == linkKnown {
				p.gained.Add(n, 1<<archive.Proof)
			}
		}
	}
	if p.err == nil {
		p.err = s.putPosition(p)
	}
	if p.err != nil {
		p.err = fmt.Errorf("execution: adding old batches to the history on disk: %w", p.err)
	}
	return p
}

// saveOld writes an old batch, or only its outputs and its link if the disk has the rest.
func (s *saver) saveOld(p *PendingSave, x *LogEntry, body []byte) error {
	n := x.Header.N
	if _, err := s.saveAttachments(p, x); err != nil {
		return err
	}
	if s.disk.counted.Contains(n) {
		for own := range s.e.batchesIn(n, n, false) {
			if s.held[archive.Batch].Contains(n) && own.TimeUS == x.TimeUS && slices.Equal(own.outcomes, x.outcomes) {
				return nil
			}
			x.View = own.View // The view is not agreed data, so only the replica's own entry can tell it.
		}
	}
	err := p.save.Put(keyOf(nil, tableHistory, n), appendEntry(nil, x, logPlace{}))
	if x.null {
		return err
	}
	return cmp.Or(err, p.save.Put(keyOf(nil, tableBodies, n), body))
}

// ImportHistory adds verified records to the history on disk, regardless of HistoryKeep, and blocks until they are
// durable. They must precede the saved state, and no save may be in progress.
func (e *Engine) ImportHistory(records []*archive.Record) error {
	s := e.saver
	if s == nil || !s.atRest() ||
		slices.ContainsFunc(records, func(r *archive.Record) bool { return r.Header.N > s.disk.state.N }) {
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
	s.disk, s.held = p.disk, s.heldAfter(p)
	return nil
}
