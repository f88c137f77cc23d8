package merkle

import (
	"bytes"
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// A Delta says what a save by entry has to write: the entries that have changed since the last save, and all entries
// of a run of buckets, the sweep. Each sweep continues where the last one ended, and wraps around.
type Delta struct {
	Buckets []int // the buckets to pass to AppendRow, in ascending order
	Swept   int   // the number of buckets in the sweep

	first   uint16  // the first bucket of the sweep
	keys    *writes // nil if all buckets are to be swept
	written int     // the wire size of those writes
	size    int     // the size of the store at the last save
}

// writes lists the bucket (u8) and the key of each write. Buckets share a list so that appends find it in the cache.
type writes [NumBuckets / bucketsPerList][]byte

const (
	bucketsPerList = 32
	// sweepRatio is the number of bytes written to the store for each byte that is swept. A higher ratio makes saves
	// cheaper, but the disk then holds more obsolete entries.
	sweepRatio = 2
	// minSweep is the number of buckets in the shortest sweep. It limits the number of saves that the disk holds.
	minSweep = 16
)

// noteWrite records a write of the given wire size. It stops once the writes pay for a sweep of the whole store, which
// bounds the lists, and spares a small and busy state the work.
func (s *Store) noteWrite(i int, key []byte, size int) {
	d := &s.delta
	d.written += size
	if d.written/sweepRatio > s.size+size {
		d.keys = nil
	} else if d.keys != nil {
		list := &d.keys[i/bucketsPerList]
		*list = append(*list, byte(i))
		*list = crypto.AppendBytes(*list, key)
	}
}

// TakeDelta returns the changes since it or TrackUnsaved was last called. Call it right after a checkpoint. The sweep
// begins at bucket first, and covers every bucket if all is set.
func TakeDelta(s *Store, first uint16, all bool) *Delta {
	d := s.delta
	s.delta = Delta{keys: new(writes), size: s.size}

	d.first = first
	if all || d.keys == nil {
		d.Swept = NumBuckets
	}

	// A deletion is a small write, but may make much of the disk obsolete.
	budget := d.written/sweepRatio + max(d.size-s.size, 0)
	for ; d.Swept < NumBuckets && (budget > 0 || d.Swept < minSweep); d.Swept++ {
		budget -= s.buckets[first+uint16(d.Swept)].bytes()
	}

	// The sweep makes a bucket's older rows obsolete, so a swept bucket that is empty needs no row at all.
	for i := range s.buckets {
		if (d.sweeps(i) && !s.buckets[i].empty()) || (!d.sweeps(i) && s.unsaved.has(i)) {
			d.Buckets = append(d.Buckets, i)
		}
	}

	clear(s.unsaved)
	return &d
}

// sweeps reports whether bucket i is part of the sweep. The subtraction wraps around, as the sweep does.
func (d *Delta) sweeps(i int) bool { return int(uint16(i)-d.first) < d.Swept }

// AppendRow appends the row for b, which is a bucket of s as of the save's checkpoint. A row consists of a key list of
// the deletions, preceded by its length, and the entries to put, in wire format. work is measured in bytes.
func (d *Delta) AppendRow(row []byte, s *Store, b *Bucket) (_ []byte, work int) {
	if d.sweeps(b.index) {
		return s.appendPiece(crypto.AppendU32(row, 0), b), len(b.Entries)
	}

	// Pick this bucket's keys out of the list that it shares with its neighbours. Dropping immediate repetitions here
	// leaves less to sort when one key is written over and over.
	listed := d.keys[b.index/bucketsPerList]
	keys := make([][]byte, 0, 32)
	for list := listed; len(list) > 0; {
		key := entryKey(list[1:])
		inBucket := list[0] == byte(b.index)
		if inBucket && (len(keys) == 0 || !bytes.Equal(keys[len(keys)-1], key)) {
			keys = append(keys, key)
		}
		list = list[1+4+len(key):] // the bucket, the key's length and the key
	}
	slices.SortFunc(keys, bytes.Compare)

	deleted := []byte{}
	changed := &s.versions.scratch
	changed.Entries = changed.Entries[:0]
	changed.large = changed.large[:0]

	// The keys and the entries are both sorted, so each search resumes where the last one ended. A key that was
	// written but has no entry must have been deleted.
	rest := chunk{data: b.Entries}
	large := b.large
	for _, key := range slices.CompactFunc(keys, bytes.Equal) {
		at := rest.find(key)
		rest.data = rest.data[at.offset:]
		large = large[at.large:]
		changed.Entries = append(changed.Entries, rest.data[:at.size]...)
		if at.size == 0 {
			deleted = crypto.AppendBytes(deleted, key)
		} else if at.isLarge {
			changed.large = append(changed.large, large[0])
		}
	}

	return s.appendPiece(crypto.AppendBytes(row, deleted), changed), len(b.Entries) + len(listed)/8
}
