package merkle

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// Snapshot is a view of the state at a checkpoint, unaffected by later writes. Only the store's goroutine may use it.
type Snapshot struct {
	store   *Store
	version *version
}

// Share returns another handle to the same snapshot. Each handle must be released separately.
func (s *Snapshot) Share() *Snapshot {
	s.version.held++
	return &Snapshot{store: s.store, version: s.version}
}

// Release releases the handle, which must not be used afterwards.
func (s *Snapshot) Release() {
	if s.version.held == 1 && s.isLast() {
		// The version may be freed below, so hash the buckets that the digest in progress still needs from it.
		for i := range s.version.buckets {
			s.store.hashPending(s.version.buckets[i].index)
		}
	}

	s.version.held--
	s.store.versions.release()
	*s = Snapshot{}
}

// Bucket returns bucket i. The result may alias scratch, and is valid until the store changes or scratch is reused.
func (s *Snapshot) Bucket(i int, scratch *Bucket) Bucket {
	// If the bucket is unchanged, the digest in progress may not have reached it, and the entries of its long values
	// may still hold placeholders. firstChange has seen to those of a changed bucket.
	if s.copied(i) == nil {
		s.store.buckets[i].each(s.store.tree.hashValues)
	}

	at := slices.Index(s.store.versions.list, s.version)
	return s.store.versions.content(at, i, scratch)
}

// copied returns the first change made to bucket i after the snapshot, or nil if there is none.
func (s *Snapshot) copied(i int) *change {
	list := s.store.versions.list
	for _, v := range list[slices.Index(list, s.version):] {
		if b := v.find(i); b != nil {
			return b
		}
	}
	return nil
}

// isLast reports whether s belongs to the most recent checkpoint, whose digest may still be in progress.
func (s *Snapshot) isLast() bool {
	list := s.store.versions.list
	return len(list) > 0 && s.version == list[len(list)-1]
}

// Leaf returns the digest of bucket i. It hashes the bucket only if the digest in progress has not done so yet.
func (s *Snapshot) Leaf(i int) crypto.Digest {
	if s.isLast() {
		s.store.hashPending(i)
	}

	if old := s.copied(i); old != nil {
		return old.leaf
	}
	return s.store.tree.levels[0][i]
}

// Leaves returns the digests of all buckets. It is faster than calling Leaf for each one.
func (s *Snapshot) Leaves() []crypto.Digest {
	if s.isLast() {
		s.store.CheckpointRoot()
	}
	leaves := slices.Clone(s.store.tree.levels[0])

	// Go from newest to oldest, so that the first change after the snapshot wins.
	for _, v := range slices.Backward(s.store.versions.list) {
		for i := range v.buckets {
			leaves[v.buckets[i].index] = v.buckets[i].leaf
		}
		if v == s.version {
			break
		}
	}
	return leaves
}

// Nodes returns the digests of the buckets' parent nodes.
func (s *Snapshot) Nodes() []crypto.Digest {
	// Versions preserve only leaves, so the inner nodes of an older checkpoint have to be computed again.
	if !s.isLast() {
		return Parents(s.store.tree.c, s.Leaves())
	}

	s.store.CheckpointRoot()
	return slices.Clone(s.store.tree.levels[1])
}

// Piece returns bucket i in wire format, in which every entry holds its full value.
func (s *Snapshot) Piece(i int) []byte { return s.store.appendPiece(nil, new(s.Bucket(i, &Bucket{}))) }

// View is like Piece, but avoids allocating where it can. The result may alias scratch, and is valid until the
// store changes or scratch is reused.
func (s *Snapshot) View(i int, scratch *Bucket) []byte {
	bucket := s.Bucket(i, scratch)
	if len(bucket.large) == 0 {
		return bucket.Entries
	}
	return s.store.appendPiece(nil, &bucket)
}

// appendPiece appends a bucket to b in wire format, replacing the digest of each long value with the value itself.
func (s *Store) appendPiece(b []byte, bucket *Bucket) []byte {
	b = slices.Grow(b, wholeSize(bucket.Entries, bucket.large))
	from := 0
	eachLong(bucket.Entries, bucket.large, func(at int, r ref) {
		b = append(append(b, bucket.Entries[from:at]...), s.values.get(r)...)
		from = at + len(noDigest)
	})
	return append(b, bucket.Entries[from:]...)
}
