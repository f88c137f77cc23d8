package merkle

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/pbft-go/pbft/crypto"
)

// fillBucket fills bucket i, which must be empty, with the given entries and their long values.
func (s *Store) fillBucket(i int, data []byte, large []ref) {
	s.setBucket(i, newBucket(data, large))
	s.indexStrays(i)
}

// newBucket returns a bucket with the given entries and their long values. Unless it is split, it retains data.
func newBucket(data []byte, large []ref) chunk {
	b := chunk{data: data}
	if len(large) > 0 {
		b.more = &more{large: large}
	}

	if len(data) > chunkSize {
		b.split(&b, 0, mixedParts)
	}
	b.setBytes(wholeSize(data, large))
	return b
}

// setBucket puts b in the place of bucket i, which must be empty. The caller must index its strays.
func (s *Store) setBucket(i int, b chunk) {
	s.buckets[i] = b
	s.size += b.bytes()
	s.dirty.add(i)
	s.spaces = spaceIndex{}
}

// hasStrays reports whether b, as bucket i, holds keys that hash to another bucket. Those are timers and system
// entries.
func (b *chunk) hasStrays(i int) (found bool) {
	b.eachKey(func(key []byte) { found = found || BucketOf(key) != i })
	return found
}

// indexStrays takes account of the timers and system entries in bucket i, which has just been filled.
func (s *Store) indexStrays(i int) {
	s.buckets[i].eachKey(func(key []byte) {
		if BucketOf(key) != i {
			s.indexTimer(i, key)
			s.systemBytes += s.systemSize(i, key)
		}
	})
}

// wholeSize returns the wire size of the entries in data. large refers to their long values.
func wholeSize(data []byte, large []ref) int {
	size := len(data)
	for _, r := range large {
		size += int(r.size) - len(noDigest)
	}
	return size
}

// Loader fills an empty store from a saved state. Add all long values first and then the buckets, each in ascending
// order of bucket. The Loader verifies each long value; the caller verifies the rest by checking the store's root.
type Loader struct {
	store  *Store
	values map[int][]longValue // the values whose buckets have not been added yet
	mu     sync.Mutex          // guards the store during AddRow, except for the bucket that is being added to
}

// A longValue is stored outside its bucket, whose entry holds only the digest.
type longValue struct {
	digest crypto.Digest
	ref    ref
}

// NewLoader returns a loader that fills s.
func NewLoader(s *Store) *Loader { return &Loader{store: s, values: map[int][]longValue{}} }

// AddValue verifies a long value against its digest, and adds it to the values of the given bucket.
func (l *Loader) AddValue(bucket int, digest crypto.Digest, value []byte) error {
	if got := l.store.tree.c.ValueDigest(value); got != digest {
		return fmt.Errorf("a long value of bucket %d hashes to %s, but was saved with digest %s",
			bucket, got.Hex(), digest.Hex())
	}

	l.values[bucket] = append(l.values[bucket], longValue{digest: digest, ref: l.store.values.add(value)})
	return nil
}

// AddBucket adds bucket i.
func (l *Loader) AddBucket(i int, entries []byte) error {
	digests, err := ValueDigests(entries)
	if err != nil {
		return fmt.Errorf("bucket %d: %w", i, err)
	}

	own := l.values[i]
	delete(l.values, i)

	used := map[int]bool{}
	refs := make([]ref, 0, len(digests))
	for _, d := range digests {
		at := slices.IndexFunc(own, func(v longValue) bool { return v.digest == d })
		if used[at] {
			// Equal values are saved once per bucket. In memory each entry needs its own copy, because overwriting an
			// entry frees its value.
			refs = append(refs, l.store.values.add(l.store.values.get(own[at].ref)))
		} else if at >= 0 {
			refs = append(refs, own[at].ref)
			used[at] = true
		}
	}

	// Every entry must have found its value, and every value must belong to an entry.
	if len(refs) < len(digests) || len(used) < len(own) {
		return fmt.Errorf("bucket %d does not match its long values", i)
	}

	l.store.fillBucket(i, bytes.Clone(entries), refs)
	return nil
}

// AddRow applies a row to bucket i. Add the rows after all buckets, oldest first. They need not have been verified.
// Rows of different buckets may be added concurrently. AddRow is fastest if the bucket is still empty.
func (l *Loader) AddRow(i int, row []byte) error {
	s := l.store
	r := crypto.NewReader(row)
	deleted := r.Bytes()
	piece := row[len(row)-r.Len():]

	// listedKeys relies on the list being well formed.
	keys := crypto.NewReader(deleted)
	for keys.Len() > 0 && keys.Err() == nil {
		keys.Bytes()
	}
	if err := cmp.Or(r.Err(), keys.Err()); err != nil {
		return err
	}

	if s.buckets[i].empty() {
		return l.addPiece(i, piece)
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	for key := range listedKeys(deleted) {
		s.systemBytes -= s.systemSize(i, key)
		s.replace(i, key, nil, nil, 0)
		s.indexTimer(i, key)
	}
	return Entries(piece, func(key, value []byte) error {
		if IsMark(i, key) {
			s.ForceMark(key, value)
			return nil
		}

		s.set(i, key, value)
		s.indexTimer(i, key)
		return nil
	})
}

// addPiece fills bucket i, which must be empty, from its wire format. Nearly all of the work is done without the lock.
func (l *Loader) addPiece(i int, piece []byte) error {
	s := l.store
	data, large, err := entriesOf(s.tree.c, piece)
	if err != nil || len(data) == 0 {
		return err
	}

	bucket := newBucket(data, l.copyValues(large))
	bucket.data = bytes.Clone(bucket.data) // It may alias the piece.
	hasStrays := bucket.hasStrays(i)

	l.mu.Lock()
	defer l.mu.Unlock()

	s.setBucket(i, bucket)
	if hasStrays {
		s.indexStrays(i)
	}
	return nil
}

// copyValues stores copies of long values, and returns their locations.
func (l *Loader) copyValues(list [][]byte) []ref {
	refs := make([]ref, len(list))
	for i, value := range list {
		l.mu.Lock()
		refs[i] = l.store.values.reserve(len(value))
		slot := l.store.values.get(refs[i])
		l.mu.Unlock()

		copy(slot, value)
	}
	return refs
}

// Done hashes the buckets that have been loaded. It returns an error if a long value was added but its bucket was not.
func (l *Loader) Done() error {
	for i := range l.values { //maporder: any of them will do
		return fmt.Errorf("there are long values for bucket %d, but the bucket is missing", i)
	}

	s := l.store
	s.unsaved.join(s.dirty)
	loaded := s.dirty.pop(0, NumBuckets, nil)
	s.tree.hashInParallel(s.buckets, loaded, s.workers())
	return nil
}

// ValueDigests returns the digests of the long values in a saved bucket, in the order of their entries. The input
// need not have been verified.
func ValueDigests(entries []byte) (list []crypto.Digest, err error) {
	for data := entries; len(data) > 0; {
		r := crypto.NewReader(data)
		r.Bytes() // Skip the key.
		size := int(r.U32())
		isLarge := size > MaxInline
		if isLarge {
			size = len(noDigest)
		}

		end := len(data) - r.Len() + size
		if r.Err() != nil || end > len(data) {
			return nil, errors.New("its entries cannot be parsed")
		}

		if isLarge {
			list = append(list, crypto.Digest(data[end-len(noDigest):end]))
		}
		data = data[end:]
	}
	return list, nil
}
