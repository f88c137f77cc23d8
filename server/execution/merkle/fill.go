package merkle

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// fillBucket fills bucket i, which must be empty, with the given entries and their long values.
func (s *Store) fillBucket(i int, data []byte, large []ref) {
	b := &s.buckets[i]
	b.data = data
	s.spaces = spaceIndex{}
	if len(large) > 0 {
		b.more = &more{large: large}
	}

	size := wholeSize(data, large)
	s.dirty.add(i)
	if len(data) > chunkSize {
		b.split(b, 0)
	}
	s.size += size
	b.setBytes(size)

	// Only timers and marks are stored outside the bucket that their key hashes to.
	b.eachKey(func(key []byte) {
		if BucketOf(key) != i {
			s.indexTimer(i, key)
			s.markBytes += s.markSize(i, key)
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
	values map[int][]LongValue // the values whose buckets have not been added yet
	spares spares
}

// NewLoader returns a loader that fills s.
func NewLoader(s *Store) *Loader { return &Loader{store: s, values: map[int][]LongValue{}} }

// AddValue verifies a long value against its digest, and adds it to the values of the given bucket.
func (l *Loader) AddValue(bucket int, digest crypto.Digest, value []byte) error {
	if got := l.store.tree.c.ValueDigest(value); got != digest {
		return fmt.Errorf("a long value of bucket %d hashes to %s, but was saved with digest %s",
			bucket, got.Hex(), digest.Hex())
	}

	l.values[bucket] = append(l.values[bucket], LongValue{Digest: digest, ref: l.store.values.add(value)})
	return nil
}

// AddBucket adds bucket i, and reports whether it has long values.
func (l *Loader) AddBucket(i int, entries []byte) (large bool, err error) {
	digests, err := ValueDigests(entries)
	if err != nil {
		return false, fmt.Errorf("bucket %d: %w", i, err)
	}

	own := l.values[i]
	delete(l.values, i)

	used := map[int]bool{}
	refs := make([]ref, 0, len(digests))
	for _, d := range digests {
		at := slices.IndexFunc(own, func(v LongValue) bool { return v.Digest == d })
		if used[at] {
			// Equal values are saved once per bucket. In memory each entry needs its own copy, because overwriting an
			// entry frees its value.
			refs = append(refs, l.store.values.add(l.store.LongValue(own[at])))
		} else if at >= 0 {
			refs = append(refs, own[at].ref)
			used[at] = true
		}
	}

	// Every entry must have found its value, and every value must belong to an entry.
	if len(refs) < len(digests) || len(used) < len(own) {
		return false, fmt.Errorf("bucket %d does not match its long values", i)
	}

	l.store.fillBucket(i, bytes.Clone(entries), refs)
	return len(refs) > 0, nil
}

// Done returns an error if a long value was added but its bucket was not.
func (l *Loader) Done() error {
	for i := range l.values { //maporder: any of them will do
		return fmt.Errorf("there are long values for bucket %d, but the bucket is missing", i)
	}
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
