package execution

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file reads and encodes the history on disk. That history reaches further back than the history in memory, and
// ends with the last batch of the saved state.

// BodyLog gives access to the batch bodies in the write-ahead log. The history on disk refers to them instead of
// storing a second copy.
type BodyLog interface {
	// Find returns the location of the body with digest d, if the log can retain it cheaply. The log retains that
	// segment from then on.
	Find(d crypto.Digest) (segment uint64, offset int64, ok bool)
	// Read fills body with the bytes at the given location.
	Read(segment uint64, offset int64, body []byte) error
	// Keep sets the segments that the log must retain, and promises that Find will not be called again for batches up to
	// n.
	Keep(segments []uint64, n uint64)
}

// These values say what follows the header of an entry on disk.
const (
	outcomesNone  = 0 // nothing, because the entry is the null batch
	outcomesAllOK = 1 // nothing, because all requests were executed
	outcomesEach  = 2 // the outcome of each request
	inLog         = 4 // a flag, set if the segment and offset of the body come first
	ofFormer      = 8 // a flag, set if the id of a former cluster comes next
)

var executedOK = archive.Outcome(request.StatusOK, true)

// logPlace is the location of a body in the write-ahead log. A segment of 0 means that the body is not in the log.
type logPlace struct {
	segment uint64
	offset  int64
}

// appendEntry encodes an entry of the history on disk, without its body.
func appendEntry(b []byte, entry *LogEntry, place logPlace) []byte {
	b = crypto.AppendU64(b, entry.View)
	b = crypto.AppendU64(b, uint64(entry.TimeUS))
	b = append(b, entry.Digest[:]...)
	b = entry.Header.Append(b)

	kindAt := len(b)
	kind := byte(outcomesAllOK)
	if entry.null {
		kind = outcomesNone
	} else if slices.ContainsFunc(entry.outcomes, func(o byte) bool { return o != executedOK }) {
		kind = outcomesEach
	}
	b = append(b, kind)

	if place.segment != 0 {
		b[kindAt] |= inLog
		b = crypto.AppendU64(crypto.AppendU64(b, place.segment), uint64(place.offset))
	}
	if entry.former != nil {
		b[kindAt] |= ofFormer
		b = append(b, entry.former[:]...)
	}
	if kind == outcomesEach {
		b = append(b, entry.outcomes...)
	}
	return b
}

// ErrHistory is wrapped by the errors that report a batch that cannot be read back as it was saved.
var ErrHistory = errors.New("the history on disk is damaged: the replica continues without this part")

func damagedHistory(format string, args ...any) error {
	return fmt.Errorf("execution: history: %w: %w", fmt.Errorf(format, args...), ErrHistory)
}

// alteredHistory returns the error for batches that an audit has found fault with.
func alteredHistory(batches archive.Ranges) error {
	return damagedHistory("it contradicts the certified history tree at batch %v, although its checksums are valid, "+
		"so it has been altered or was executed wrongly (see docs/troubleshooting.md)", batches)
}

var (
	errTrimmed = errors.New("execution: trimmed") // a save deleted a batch after the scan began
	errStop    = errors.New("execution: stop")    // ends a scan
)

// scan calls f for each batch on disk in [from, to), in order, until f returns false. If bodies is set, it reads and
// verifies each body; otherwise the entries have no bodies. Batches that cannot be read back are
// reported and skipped, because the state does not depend on old batches. Refill fetches them from other replicas.
//
// It includes withdrawn batches, so whatever leaves the engine must be read through Engine.batchesIn.
func (s *saver) scan(from, to uint64, bodies bool, f func(x *LogEntry) bool) error {
	err := s.db.Scan(keyOf(nil, tableHistory, from), keyOf(nil, tableHistory, to), func(key, value []byte) error {
		entry, err := parseEntry(&s.e.cfg, key, value)
		if err == nil && bodies && !entry.null {
			err = s.addBody(entry)
		}

		switch {
		case errors.Is(err, errTrimmed):
			return nil
		case errors.Is(err, ErrHistory):
			s.lost(entry.place.segment, err)
			s.noteDamage(entry.Header.N, archive.Batch)
			return nil
		case err == nil && !f(entry):
			return errStop
		}
		return err
	})
	if errors.Is(err, errStop) {
		return nil
	}
	return err
}

// parseEntry decodes an entry of the history on disk. After an error, the entry has only its number.
func parseEntry(c *Config, key, value []byte) (*LogEntry, error) {
	keyReader := crypto.NewReader(key[1:])
	r := crypto.NewReader(value)
	n := keyReader.U64()
	entry := &LogEntry{View: r.U64(), TimeUS: int64(r.U64()), Digest: r.Digest(), Header: message.ReadHeader(&r)}

	kind := r.U8()
	if kind&inLog != 0 {
		entry.place = logPlace{segment: r.U64(), offset: int64(r.U64())}
	}
	if kind&ofFormer != 0 {
		entry.former = new(crypto.ClusterID(r.Digest()))
	}
	kind &^= inLog | ofFormer
	entry.null = kind == outcomesNone

	rest := value[len(value)-r.Len():]
	listed := 0
	if kind == outcomesEach {
		listed = int(entry.Header.Count)
	}

	// The header is checked against the digest before its count decides how much memory is allocated.
	wellFormed := keyReader.Done() == nil && r.Err() == nil && kind <= outcomesEach && len(rest) == listed
	switch {
	case !wellFormed, entry.Header.N != n, !entry.null && entry.Digest != entry.Header.Digest(entry.cluster(c)):
		return &LogEntry{Header: message.Header{N: n}}, damagedHistory("the entry of batch %d is malformed", n)
	case kind == outcomesEach:
		entry.outcomes = bytes.Clone(rest)
	case kind == outcomesAllOK:
		entry.outcomes = bytes.Repeat([]byte{executedOK}, int(entry.Header.Count))
	}
	return entry, nil
}

func (s *saver) readBody(entry *LogEntry) ([]byte, error) {
	n := entry.Header.N
	log := s.e.cfg.Bodies
	switch {
	case entry.place.segment != 0 && log == nil:
		return nil, damagedHistory("the body of batch %d is in the write-ahead log, which is missing", n)
	case entry.place.segment != 0:
		body := make([]byte, entry.Header.Bytes)
		if err := log.Read(entry.place.segment, entry.place.offset, body); err != nil {
			return nil, damagedHistory("batch %d: %w", n, err)
		}
		return body, nil
	}

	body, ok, err := s.db.Get(keyOf(nil, tableBodies, n))
	if ok || err != nil {
		return body, err
	}

	// Saves are committed by another goroutine, so a trim may have removed the batch since its entry was read. A
	// missing body is damage only if the entry is still there.
	if _, held, err := s.db.Get(keyOf(nil, tableHistory, n)); err != nil || !held {
		return nil, cmp.Or(err, errTrimmed)
	}
	return nil, damagedHistory("batch %d has no body", n)
}

// addBody reads and verifies the body of an entry, and attaches it to the entry.
func (s *saver) addBody(entry *LogEntry) error {
	body, err := s.readBody(entry)
	if err != nil {
		return err
	}

	// The batch was accepted under the limits of its own epoch, which may have been higher than the current ones.
	limits := message.Limits{MaxBatch: math.MaxInt, MaxBatchBytes: math.MaxInt, Past: true}
	entry.batch, err = message.ParseBatch(entry.cluster(&s.e.cfg), limits, entry.Header, body)
	if err == nil {
		return nil
	}

	if p := entry.place; p.segment != 0 {
		return damagedHistory("batch %d, at %d in segment %d of the log: %w", entry.Header.N, p.offset, p.segment, err)
	}
	return damagedHistory("batch %d: %w", entry.Header.N, err)
}

// keepLogSegments tells the log which segments the history refers to.
func (s *saver) keepLogSegments() {
	if s.e.cfg.Bodies == nil {
		return
	}

	numbers := make([]uint64, len(s.disk.segments))
	for i := range numbers {
		numbers[i] = s.disk.segments[i].number
	}
	s.e.cfg.Bodies.Keep(s.spilledSegments(numbers), s.disk.state.N)
}

// CopyBodies copies the bodies that exist only in the log into the history on disk, so that the log can be deleted.
// It must not be called while a save is in progress.
//
// A batch whose body the log has lost keeps its entry and its link, which the proofs of older batches need.
func (e *Engine) CopyBodies() error {
	s := e.saver
	for from := uint64(0); len(s.disk.segments) > 0; {
		out, err := s.db.NewSave()
		if err != nil {
			return err
		}

		var failed error
		bytes := 0
		next := uint64(0)
		err = s.scan(from, s.disk.state.N+1, false, func(entry *LogEntry) bool {
			if bytes > copySaveBytes {
				next = entry.Header.N
				return false
			}
			if entry.place.segment == 0 {
				return true
			}

			bytes += int(entry.Header.Bytes)
			failed = s.copyBody(out, entry)
			return failed == nil
		})
		err = cmp.Or(err, failed)

		// Only the last save gives up the segments, so the log still has the remaining bodies after an interruption.
		if err == nil && next == 0 {
			s.disk.segments = nil
			err = s.putPosition(&PendingSave{disk: s.disk, save: out})
		}
		if err != nil {
			out.Abort()
			return err
		}
		if err := out.Commit(); err != nil {
			return err
		}
		from = next
	}
	return nil
}

// copyBody makes an entry independent of the log.
func (s *saver) copyBody(out Save, entry *LogEntry) error {
	n := entry.Header.N
	if err := out.Put(keyOf(nil, tableHistory, n), appendEntry(nil, entry, logPlace{})); err != nil {
		return err
	}

	if err := s.addBody(entry); err != nil {
		s.lost(entry.place.segment, err)
		s.noteDamage(n, archive.Batch)
		return nil
	}
	return out.Put(keyOf(nil, tableBodies, n), entry.batch.Body)
}
