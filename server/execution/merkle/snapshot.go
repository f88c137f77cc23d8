package merkle

import (
	"bytes"
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// Snapshot is the state at one moment, whatever is written later. It belongs to the store's goroutine.
type Snapshot struct {
	store   *Store
	version *version
}

// Share returns the same snapshot for another user, who releases it, too.
func (s *Snapshot) Share() *Snapshot {
	s.version.held++
	return &Snapshot{store: s.store, version: s.version}
}

// Release ends the use of a snapshot.
func (s *Snapshot) Release() {
	if s.version.held == 1 && s.isLast() {
		for i := range s.version.buckets { // the digest in progress may need them
			s.store.hashPending(s.version.buckets[i].index)
		}
	}
	s.version.held--
	s.store.versions.release()
	*s = Snapshot{}
}

// Bucket returns bucket i in the memory of scratch, as far as it needs any: it is
// valid until the next change of the store, or the next use of scratch.
func (s *Snapshot) Bucket(i int, scratch *Bucket) Bucket {
	if s.copied(i) == nil {
		s.store.buckets[i].each(s.store.tree.hashValues)
	}
	return s.store.versions.content(slices.Index(s.store.versions.list, s.version), i, scratch)
}

// copied returns the first change of bucket i after the snapshot, or nil.
func (s *Snapshot) copied(i int) *change {
	later := false
	for _, v := range s.store.versions.list {
		if later = later || v == s.version; !later {
			continue
		}
		if b := v.find(i); b != nil {
			return b
		}
	}
	return nil
}

// isLast reports whether this is the last checkpoint, whose digest may be in progress.
func (s *Snapshot) isLast() bool {
	list := s.store.versions.list
	return len(list) > 0 && s.version == list[len(list)-1]
}

// Leaf returns the digest of bucket i, which is hashed only if the digest in progress lacks it.
func (s *Snapshot) Leaf(i int) crypto.Digest {
	if s.isLast() {
		s.store.hashPending(i)
	}
	if old := s.copied(i); old != nil {
		return old.leaf
	}
	return s.store.tree.levels[0][i]
}

// Leaves returns the digests of all buckets. It is faster than Leaf for each.
func (s *Snapshot) Leaves() []crypto.Digest {
	if s.isLast() {
		s.store.CheckpointRoot()
	}
	leaves := slices.Clone(s.store.tree.levels[0])
	for _, v := range slices.Backward(s.store.versions.list) { // the oldest copy counts
		for i := range v.buckets {
			leaves[v.buckets[i].index] = v.buckets[i].leaf
		}
		if v == s.version {
			break
		}
	}
	return leaves
}

// Nodes returns the digests of the nodes above the buckets.
func (s *Snapshot) Nodes() []crypto.Digest {
	if !s.isLast() {
		return Parents(s.store.tree.c, s.Leaves())
	}
	s.store.CheckpointRoot()
	return slices.Clone(s.store.tree.levels[1])
}

// Piece returns bucket i as peers fetch it: its entries with their values whole.
func (s *Snapshot) Piece(i int) []byte {
	bucket := s.Bucket(i, &Bucket{})
	return s.store.piece(&bucket)
}

// View returns the same in the memory of scratch, as far as it needs any: it is valid until the next
// change of the store, or the next use of scratch.
func (s *Snapshot) View(i int, scratch *Bucket) []byte {
	bucket := s.Bucket(i, scratch)
	if len(bucket.large) == 0 {
		return bucket.Entries
	}
	return s.store.piece(&bucket)
}

func (s *Store) piece(bucket *Bucket) []byte {
	b := slices.Grow([]byte(nil), wholeSize(bucket.Entries, bucket.large))
	large := 0
	for data := bucket.Entries; len(data) > 0; {
		size, isLarge := entrySize(data)
		key := entryKey(data)
		b = crypto.AppendBytes(b, key)
		if isLarge {
			b = crypto.AppendBytes(b, s.values.get(bucket.large[large]))
			large++
		} else {
			b = append(b, data[4+len(key):size]...)
		}
		data = data[size:]
	}
	return b
}

// LongValue is a value that a bucket's entry has the digest of.
type LongValue struct {
	Digest crypto.Digest
	ref    ref
}

// LongValues returns a bucket's long values by digest, equal ones once, in the memory of list.
func (b *Bucket) LongValues(list []LongValue) []LongValue {
	large := 0
	for data := b.Entries; len(data) > 0; {
		size, isLarge := entrySize(data)
		if isLarge {
			list = append(list, LongValue{crypto.Digest(data[size-len(noDigest) : size]), b.large[large]})
			large++
		}
		data = data[size:]
	}
	slices.SortFunc(list, func(a, b LongValue) int { return bytes.Compare(a.Digest[:], b.Digest[:]) })
	return slices.CompactFunc(list, func(a, b LongValue) bool { return a.Digest == b.Digest })
}

// LongValue returns the bytes of a long value, valid until the next change.
func (s *Store) LongValue(v LongValue) []byte { return s.values.get(v.ref) }
