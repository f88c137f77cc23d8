package execution

import (
	"errors"
	"runtime"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// The rows are stored by save, but applying them in that order would rebuild every bucket once for each save. They are
// therefore loaded by stripe, a run of neighbouring buckets. A worker reads a stripe's rows from all saves, merges
// them, and builds each bucket once.

const (
	// Up to fewRowBytes of rows are loaded as a single stripe, by the calling goroutine.
	fewRowBytes = 1 << 20

	// These limit the number of buckets in any other stripe, and in the stripes of all workers together.
	minStripe     = 128
	maxStripe     = bucketsAtOnce / 2
	bucketsAtOnce = merkle.NumBuckets / 16

	// maxHeldRowBytes is the size at which the workers apply the rows that they have read, without waiting for the rest.
	// Otherwise a client that aims its keys at one stripe could make a restart hold all rows in memory.
	maxHeldRowBytes = 128 << 20
)

// errEnough ends a scan early.
var errEnough = errors.New("the scan has seen enough")

// loadRows applies the rows that are not obsolete. swept is that of the position.
func (s *saver) loadRows(loader *merkle.Loader, swept uint64) error {
	saves, err := listSaves(s.db, swept)
	if err != nil || len(saves) == 0 {
		return err
	}
	few, err := hasFewRows(s.db)
	if err != nil {
		return err
	}

	table := rowTable{db: s.db, saves: saves, swept: swept}
	if few {
		return table.load(loader, merkle.NumBuckets, 1, maxHeldRowBytes)
	}

	// Every stripe costs a seek in every save, so many saves call for few stripes.
	width := min(max(len(saves), minStripe), maxStripe)
	workers := min(runtime.GOMAXPROCS(0), bucketsAtOnce/width)
	return table.load(loader, width, workers, maxHeldRowBytes)
}

// listSaves returns the saves that have rows, oldest first. A save is identified by its value of position.swept.
func listSaves(db StateStore, swept uint64) (saves []uint64, err error) {
	end := keyOf(nil, tableRows, swept+1)
	for next := uint64(0); next <= swept; {
		err := db.Scan(keyOf(nil, tableRows, next), end, func(key, _ []byte) error {
			save, _, err := parseRowKey(key)
			if err != nil {
				return err
			}

			saves = append(saves, save)
			next = save + 1
			return errEnough
		})
		if !errors.Is(err, errEnough) {
			return saves, err
		}
	}
	return saves, nil
}

// hasFewRows reports whether all rows together take at most fewRowBytes.
func hasFewRows(db StateStore) (bool, error) {
	size := 0
	err := scanTable(db, tableRows, func(_, row []byte) error {
		size += len(row)
		if size > fewRowBytes {
			return errEnough
		}
		return nil
	})
	if errors.Is(err, errEnough) {
		return false, nil
	}
	return true, err
}

func parseRowKey(key []byte) (save uint64, bucket int, err error) {
	r := crypto.NewReader(key[1:])
	save = r.U64()
	bucket = int(r.U16())
	if r.Done() != nil {
		return 0, 0, damaged("the application's state has the malformed database key %x", key)
	}
	return save, bucket, nil
}

// A rowTable describes the rows on disk.
type rowTable struct {
	db    StateStore
	saves []uint64 // see listSaves
	swept uint64   // see position.swept
}

// load applies all rows, in stripes of the given width. Together, the workers hold about maxBytes of rows at most.
func (t rowTable) load(loader *merkle.Loader, width, workers, maxBytes int) error {
	buffers := make([]rowBuffer, workers)
	for i := range buffers {
		buffers[i] = rowBuffer{loader: loader, maxBytes: maxBytes / workers, rows: make([][]extent, width)}
	}

	stripes := (merkle.NumBuckets + width - 1) / width
	return wait.TryEach(workers, stripes, func(worker, stripe int) error {
		buffer := &buffers[worker]
		buffer.first = stripe * width
		end := min(buffer.first+width, merkle.NumBuckets)

		for _, save := range t.saves {
			if err := t.scan(save, buffer.first, end, buffer.add); err != nil {
				return err
			}
		}
		return buffer.flush()
	})
}

// scan calls f for the rows that a save has for the buckets in [first, end), unless they are obsolete.
func (t rowTable) scan(save uint64, first, end int, f func(bucket int, row []byte) error) error {
	if t.sweptSince(save, first, end) {
		return nil
	}

	from := rowKey(nil, save, first)
	to := keyOf(nil, tableRows, save+1)
	if end < merkle.NumBuckets {
		to = rowKey(to, save, end)
	}

	return t.db.Scan(from, to, func(key, row []byte) error {
		_, bucket, err := parseRowKey(key)
		if err != nil || t.sweptSince(save, bucket, bucket+1) {
			return err
		}
		return f(bucket, row)
	})
}

// sweptSince reports whether the sweep has passed all the buckets in [first, end) since a save, which makes its rows
// for them obsolete.
func (t rowTable) sweptSince(save uint64, first, end int) bool {
	// The subtraction of 16-bit numbers wraps around just as the sweep does.
	distance := uint64(uint16(first) - uint16(save))
	return distance+uint64(end-first) <= t.swept-save
}

// A rowBuffer holds the rows of a stripe that one worker has read but not yet applied.
type rowBuffer struct {
	loader   *merkle.Loader
	maxBytes int // the size of data at which the buffer is flushed
	first    int // the first bucket of the stripe

	data   []byte
	rows   [][]extent // the rows of each bucket of the stripe, oldest first
	merger rowMerger
}

// An extent is the position of a row in rowBuffer.data.
type extent struct{ start, end int }

// add copies a row into the buffer.
func (b *rowBuffer) add(bucket int, row []byte) error {
	rows := &b.rows[bucket-b.first]
	*rows = append(*rows, extent{start: len(b.data), end: len(b.data) + len(row)})
	b.data = append(b.data, row...)

	if len(b.data) >= b.maxBytes {
		return b.flush()
	}
	return nil
}

// flush applies the rows, and empties the buffer.
func (b *rowBuffer) flush() error {
	var rows [][]byte
	for i, extents := range b.rows {
		if len(extents) == 0 {
			continue
		}

		rows = rows[:0]
		for _, x := range extents {
			rows = append(rows, b.data[x.start:x.end])
		}
		b.rows[i] = extents[:0]

		row, err := b.merger.merge(rows)
		if err == nil {
			err = b.loader.AddRow(b.first+i, row)
		}
		if err != nil {
			return damaged("a row of bucket %d of the application's state: %w", b.first+i, err)
		}
	}

	b.data = b.data[:0]
	return nil
}
