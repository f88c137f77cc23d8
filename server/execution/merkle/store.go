// Package merkle holds the application's state in memory: keys and values with
// a Merkle tree over them, and copy-on-write snapshots of it.
package merkle

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/bits"
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// The application's state is a set of buckets. A key's bucket follows from its hash, so the shape
// of the tree over them depends on the content alone, not on the order in which it came. A bucket
// holds its entries sorted by key. These are formats: a change is a new version.

const (
	// NumBuckets is the number of buckets: Fanout^4.
	NumBuckets = 1 << 16
	// Fanout is the number of children of a node of the tree.
	Fanout = 16
	// BucketLevel is the level of the nodes whose children are buckets; the root's is 0.
	BucketLevel = 3
)

// BucketOf returns the bucket of a key. It hashes eight bytes at a time, by
// products folded in half: it needs balance, not secrecy.
func BucketOf(key []byte) int {
	h := uint64(len(key)) ^ 0x9E3779B97F4A7C15
	for ; len(key) >= 8; key = key[8:] {
		h = fold(h ^ binary.LittleEndian.Uint64(key))
	}
	var last uint64
	for i, c := range key {
		last |= uint64(c) << (8 * i)
	}
	return int(fold(fold(h^last)^0xE7037ED1A0B428DB) >> 48)
}

func fold(x uint64) uint64 {
	hi, lo := bits.Mul64(x^0x8EBC6AF09C88C6E3, 0xA0761D6478BD642F)
	return hi ^ lo
}

// Store is the application's state in memory. It implements statemachine.State for one goroutine.
//
// It changes in place. What a checkpoint needs of a bucket is taken before the
// bucket's first change after it: its digest, if it is still to be made, and
// its content, while the checkpoint's snapshot is held.
type Store struct {
	buckets  []chunk // NumBuckets
	dirty    bitset  // buckets changed since the last checkpoint
	patched  bitset  // those of them whose further changes must be noted, since they were not copied
	unsaved  bitset  // and those that changed before it, but after what is saved; nil: nothing is
	tree     *bucketTree
	versions versions
	values   *values
	size     int // bytes of all entries, as they travel
	limit    int // beyond which it does not grow

	entry   []byte // scratch of Put
	ahead   []int  // scratch of Prefetch
	touched uint64 // keeps the compiler from leaving its reads out
}

// MaxBucket is the most bytes of a bucket's entries, as they travel: a bucket is
// fetched whole, and verified only then. It is more than any operation has.
const MaxBucket = 64 << 20

// New returns an empty store that may grow without a limit.
func New(c crypto.ClusterID) *Store {
	v, buckets := &values{}, make([]chunk, NumBuckets)
	return &Store{
		buckets: buckets, dirty: newBitset(), patched: newBitset(),
		tree: newBucketTree(c, v), versions: versions{values: v, buckets: buckets}, values: v, limit: math.MaxInt,
	}
}

// SetLimit sets the most bytes that all keys and values may have.
func (s *Store) SetLimit(bytes int) { s.limit = bytes }

// Size returns the bytes of all entries, as they travel.
func (s *Store) Size() int { return s.size }

// EntryOverhead is what an entry has in Size beside its key and its value.
const EntryOverhead = 8

// Keys returns how many keys there are. It reads the whole store.
func (s *Store) Keys() (n int) {
	for i := range s.buckets {
		s.buckets[i].each(func(part *chunk) {
			for data := part.data; len(data) > 0; n++ {
				size, _ := entrySize(data)
				data = data[size:]
			}
		})
	}
	return n
}

// Changed returns how many buckets changed since the last checkpoint.
func (s *Store) Changed() int { return s.dirty.count() }

// TrackUnsaved begins to note which buckets change, for TakeUnsaved.
func (s *Store) TrackUnsaved() { s.unsaved = newBitset() }

// TakeUnsaved returns the buckets that changed, up to the last checkpoint, since
// it was called before. With all it returns those that are not empty.
func (s *Store) TakeUnsaved(all bool) []int {
	if all {
		clear(s.unsaved)
		for i := range s.buckets {
			if !s.buckets[i].empty() {
				s.unsaved.add(i)
			}
		}
	}
	return s.unsaved.pop(0, NumBuckets, nil)
}

// Held is what a store keeps for its snapshots, and its long values.
type Held struct {
	Versions int // that a snapshot needs, or may need
	Buckets  int // copies, and buckets with patches
	Values   int // long values, with those that only snapshots have
}

// Held counts what the store keeps.
func (s *Store) Held() (h Held) {
	h.Versions = len(s.versions.list)
	for _, v := range s.versions.list {
		h.Buckets += len(v.buckets)
	}
	for i := range s.values.slabs {
		h.Values += s.values.slabs[i].live
	}
	return h
}

const (
	cacheLine     = 64
	prefetchBytes = 512 // of a bucket
)

// Prefetch brings what the keys need into the processor's caches. One key's
// way through memory is a chain of waits; the ways of many keys overlap.
func (s *Store) Prefetch(keys [][]byte) {
	at := s.ahead[:0]
	for _, k := range keys {
		at = append(at, BucketOf(k))
	}
	var sum uint64
	for _, i := range at {
		sum += uint64(len(s.buckets[i].data)) + uint64(s.tree.levels[0][i][0]) // a copy of the bucket has its digest
	}
	for _, i := range at {
		sum += touch(s.buckets[i].data)
	}
	s.touched = sum
	s.ahead = at
}

// touch reads a byte of each cache line. The caller keeps the sum, or no reads would be compiled.
func touch(d []byte) (sum uint64) {
	for j := 0; j < len(d) && j < prefetchBytes; j += cacheLine {
		sum += uint64(d[j])
	}
	return sum
}

// Get returns the value of key, valid until the next change.
func (s *Store) Get(key []byte) ([]byte, bool) {
	c, _ := s.buckets[BucketOf(key)].part(key)
	at := c.find(key)
	if at.size == 0 {
		return nil, false
	}
	if at.isLarge {
		return s.values.get(c.more.large[at.large]), true
	}
	v := c.data[at.offset+8+len(key) : at.offset+at.size]
	return v[:len(v):len(v)], true
}

// Put stores a copy of value under a copy of key. It reports false, and changes
// nothing, if that needs more room than there is. Whether there is depends on
// the content alone, so that all replicas say the same.
func (s *Store) Put(key, value []byte) bool {
	i := BucketOf(key)
	if !s.fits(&s.buckets[i], key, value) {
		return false
	}
	// The entry is made aside: value may lie in the bucket.
	e := crypto.AppendBytes(s.entry[:0], key)
	var large *ref
	if len(value) > MaxInline {
		r := s.values.add(value)
		large = &r
		e = append(crypto.AppendU32(e, uint32(len(value))), noDigest[:]...)
	} else {
		e = crypto.AppendBytes(e, value)
	}
	s.entry = e
	s.replace(i, key, e, large, 8+len(key)+len(value))
	return true
}

// fits reports whether there is room for an entry, mostly without a look at the one it replaces.
func (s *Store) fits(b *chunk, key, value []byte) bool {
	grow, room := 8+len(key)+len(value), min(MaxBucket-b.bytes(), s.limit-s.size)
	if grow <= room {
		return true
	}
	c, _ := b.part(key)
	return grow-c.bytesOf(c.find(key)) <= max(room, 0)
}

// Delete removes key if it is there.
func (s *Store) Delete(key []byte) { s.replace(BucketOf(key), key, nil, nil, 0) }

// replace replaces the entry of a key, if it has one, by another, if there is one. With its value
// whole, that has so many bytes.
func (s *Store) replace(i int, key, entry []byte, large *ref, whole int) {
	b := &s.buckets[i]
	c, part := b.part(key)
	at := c.find(key)
	if at.size == 0 && entry == nil {
		return
	}
	if !s.dirty.has(i) || s.patched.has(i) {
		s.keep(i, write{part: part, at: at, size: len(entry), isLong: large != nil})
	}
	grow := whole - c.bytesOf(at)
	size := b.bytes() + grow
	if at.isLarge {
		digest := c.data[at.offset+at.size-len(noDigest) : at.offset+at.size]
		s.versions.replaced(i, c.more.large[at.large], !bytes.Equal(digest, noDigest[:]))
	}
	c.put(at, entry, large)
	if len(c.data) == 0 {
		b.drop(part)
	} else if len(c.data) > chunkSize {
		b.split(c, part)
	}
	s.size += grow
	b.setBytes(size)
}

// firstChange prepares for the first change of a bucket after a checkpoint. If the digest in progress
// needs the bucket, it is restored and hashed later, like the others: this batch should not wait for it.
func (s *Store) firstChange(i int) {
	s.versions.merge(mergeRate)
	if s.tree.pending.has(i) && (len(s.versions.list) == 0 || s.buckets[i].hasLarge()) {
		s.tree.leaf(i, &s.buckets[i])
	}
	s.dirty.add(i)
}

// Checkpoint begins to digest the present state, and returns it. Later writes change neither.
func (s *Store) Checkpoint() *Snapshot {
	s.CheckpointRoot() // of the checkpoint before, if it is not done
	copy(s.tree.pending, s.dirty)
	s.tree.from = 0
	s.unsaved.join(s.dirty)
	clear(s.dirty)
	clear(s.patched)
	return s.versions.begin(s)
}

// Digest does a piece of the digest that Checkpoint began: at most most
// buckets or nodes of the tree. It reports whether the digest is complete.
func (s *Store) Digest(most int) (done bool) { return s.tree.step(s.buckets, s.changed, most) }

// changed returns the change of a bucket since the last checkpoint, or nil, and the entries that it
// had then. These may be in the memory of scratch.
func (s *Store) changed(i int, scratch *Bucket) (c *change, entries []byte) {
	if !s.dirty.has(i) {
		return nil, nil
	}
	last := len(s.versions.list) - 1
	return s.versions.list[last].find(i), s.versions.content(last, i, scratch).Entries
}

// hashPending hashes a bucket if the digest in progress lacks it.
func (s *Store) hashPending(i int) {
	t := s.tree
	if !t.pending.has(i) {
		return
	}
	if c, entries := s.changed(i, &t.restored[0]); c != nil {
		t.setHashed(&hashing{index: i, change: c}, t.bucket(i, &chunk{data: entries}))
	} else {
		t.leaf(i, &s.buckets[i])
	}
}

// CheckpointRoot completes the digest that Checkpoint began, and returns it.
func (s *Store) CheckpointRoot() crypto.Digest {
	for !s.Digest(NumBuckets) {
	}
	return s.tree.Root()
}

// Root is the digest of the state as it is now: two stores have the same one if they hold the same
// keys and values. It takes some milliseconds; a replica digests its state beside its work instead.
func (s *Store) Root() crypto.Digest {
	last := s.CheckpointRoot()
	if s.dirty.count() == 0 {
		return last
	}
	level := slices.Clone(s.tree.levels[0])
	for _, i := range slices.Clone(s.dirty).pop(0, NumBuckets, nil) {
		level[i] = s.tree.bucket(i, &s.buckets[i])
	}
	return RootOf(s.tree.c, level)
}
