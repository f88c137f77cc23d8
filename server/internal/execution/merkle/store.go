// Package merkle holds the application's state in memory: its keys and values, a Merkle tree over them, and
// copy-on-write snapshots.
//
// The files are:
//
//	store.go       Store: reads, writes and checkpoints
//	scan.go        listing entries
//	order.go       the index of the keys that are listed often
//	order_build.go building that index in bulk
//	undo.go        undoing the writes of a failed operation
//	timers.go      the application's timers
//	system.go      the system entries, which the service keeps for itself
//	spaces.go      the sizes of the spaces
//	ration.go      sharing a crowded bucket
//	chunk.go       how a bucket stores its entries
//	values.go      the slab allocator for long values
//	tree.go        a generic incremental Merkle tree
//	hash.go        the tree over the buckets
//	snapshot.go    reading the state as of a checkpoint
//	versions.go    the copy-on-write versions behind snapshots
//	changes.go     the copies and undo patches within a version
//	delta.go       saving only the entries that have changed
//	fill.go        loading a saved state
//	piece.go       the wire format of a bucket
//	difference.go  sending only the entries that a peer lacks
//	staged.go      fetched buckets that wait to be installed
package merkle

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/bits"
	"runtime"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/server/internal/kvstate"
)

// The application's state is a fixed set of buckets. The hash of a key determines its bucket, and a bucket keeps
// its entries sorted by key, so the tree depends only on the content and not on the order of the writes. These
// constants are part of the state format: changing one requires a new format version.

const (
	// NumBuckets is the number of buckets, which equals Fanout^4.
	NumBuckets = 1 << 16
	// Fanout is the number of children of each inner node of the tree.
	Fanout = 16
	// BucketLevel is the level of the nodes whose children are buckets. The root is at level 0.
	BucketLevel = 3
)

// BucketOf returns the bucket that a key belongs to. It hashes eight bytes at a time by multiplying and folding the
// product in half. The hash has to spread keys evenly, but need not be cryptographic.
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

// Store is the application's state in memory. It implements statemachine.State.
//
// A Store has no locks. It owns its buckets, its long values and the versions behind its snapshots, and only one
// goroutine may use it and the Snapshot and Staged values derived from it. Even reading a snapshot may
// modify the store, because digests and indexes are computed lazily.
//
// Writes change the buckets in place. Checkpoint starts a digest of the current state and returns a snapshot of it,
// but hashes only what is left of the previous digest. The caller then advances the new digest in small steps with
// Digest, between later writes. Before a write changes a bucket, the store preserves whatever the last checkpoint
// still needs from that bucket, so the following invariants hold:
//
//   - The root depends only on the keys and values, not on the history of writes or on how buckets are split.
//   - A snapshot and its digest are unaffected by later writes, until it is released or Staged.Install is called.
//   - At most one digest is in progress, and it belongs to the most recent checkpoint.
//
// A bucket has two encodings. In memory and on disk, the entry of a long value (see MaxInline) holds the value's
// digest. In a piece, which is what peers fetch, every entry holds its full value. The "wire size" of an entry or
// a bucket is its size in a piece.
type Store struct {
	buckets []chunk // has NumBuckets elements
	dirty   bitset  // the buckets changed since the last checkpoint
	// patched holds the dirty buckets that were patched rather than copied, so every further write must be recorded.
	patched bitset
	// unsaved holds the buckets that changed between the last save and the last checkpoint. It is nil until
	// TrackUnsaved is called.
	unsaved     bitset
	tree        *bucketTree
	versions    versions
	values      *values
	size        int // the total wire size of all entries, in bytes
	limit       int // the maximum for Size, in bytes
	systemBytes int // the part of size that system entries take up
	timers      timerIndex
	journal     journal
	order       keyIndex
	delta       Delta // the writes since the last save

	spaces     spaceIndex
	unrationed bool // see SetRationing
	meterPart

	entry   []byte // scratch space for Put
	ahead   []int  // scratch space for Prefetch
	touched uint64 // keeps the compiler from optimising away the reads in Prefetch
}

// MaxBucket is the maximum wire size of a bucket, in bytes. A limit is needed because a bucket can be verified only
// after all of it has been fetched. The limit exceeds the size of any operation.
const MaxBucket = 64 << 20

// New returns an empty store with no size limit.
func New(c crypto.ClusterID) *Store {
	v := &values{}
	buckets := make([]chunk, NumBuckets)
	s := &Store{
		buckets: buckets, dirty: newBitset(), patched: newBitset(),
		tree: newBucketTree(c, v), versions: versions{values: v, buckets: buckets}, values: v, limit: math.MaxInt,
	}
	private.Set(s, kvstate.SpaceIndexMeter(s.indexBytesOf))
	return s
}

// SetLimit sets the maximum for Size, in bytes.
func (s *Store) SetLimit(bytes int) { s.limit = bytes }

// Limit returns the maximum for Size, in bytes.
func (s *Store) Limit() int { return s.limit }

// Size returns the total wire size of all entries except system entries, in bytes.
func (s *Store) Size() int { return s.size - s.systemBytes }

// workers returns the number of goroutines that are worth using for a pass over the whole store.
func (s *Store) workers() int {
	const minShare = 1 << 20 // Each further worker needs this many bytes of the store to be worth starting.
	return min(1+s.size/minShare, runtime.GOMAXPROCS(0))
}

// EntryOverhead is the number of bytes that each entry adds to Size on top of its key and value.
const EntryOverhead = 8

// Keys returns the number of keys, including those of timers. It scans the whole store.
func (s *Store) Keys() int { return s.count(func(i int, key []byte) bool { return !IsMark(i, key) }) }

// Changed returns the number of buckets that have changed since the last checkpoint.
func (s *Store) Changed() int { return s.dirty.count() }

// TrackUnsaved starts recording what changes, for TakeDelta.
func (s *Store) TrackUnsaved() {
	s.unsaved = newBitset()
	s.delta = Delta{keys: new(writes), size: s.size}
}

// Held counts the objects that a store retains: the data behind its snapshots, and its long values.
type Held struct {
	Versions int // versions that a snapshot needs or may need
	Buckets  int // buckets that were copied or patched
	Values   int // long values, including those that only snapshots refer to
}

// Held counts the objects that the store currently retains.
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
	prefetchBytes = 512 // how much of each bucket is prefetched
)

// Prefetch loads the buckets of the given keys into the processor's caches. Looking up a single key incurs a chain
// of dependent cache misses, whereas the misses for many keys can overlap.
func (s *Store) Prefetch(keys [][]byte) {
	at := s.ahead[:0]
	for _, k := range keys {
		at = append(at, BucketOf(k))
	}

	// The address of a bucket's data is known only once its header has arrived, so one pass loads all the headers and
	// another loads the data.
	var sum uint64
	for _, i := range at {
		// Touch the bucket's digest too, since copy-on-write reads it.
		sum += uint64(len(s.buckets[i].data)) + uint64(s.tree.levels[0][i][0])
	}
	for _, i := range at {
		sum += touch(s.buckets[i].data)
	}

	s.touched = sum
	s.ahead = at
}

// touch reads one byte from each cache line in the first prefetchBytes of d, and returns their sum. The caller must
// store the sum, or the compiler would eliminate the reads.
func touch(d []byte) (sum uint64) {
	for j := 0; j < len(d) && j < prefetchBytes; j += cacheLine {
		sum += uint64(d[j])
	}
	return sum
}

// Get returns the value of key. The slice is valid until the store next changes.
func (s *Store) Get(key []byte) ([]byte, bool) { return s.get(BucketOf(key), key) }

func (s *Store) get(i int, key []byte) ([]byte, bool) {
	c, _ := s.buckets[i].part(key)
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

// Put stores a copy of value under a copy of key. It returns false and changes nothing if the entry would exceed the
// size limit of the store or of its bucket. That depends only on the content, so all replicas reach the same decision.
func (s *Store) Put(key, value []byte) bool { return s.put(BucketOf(key), key, value) }

func (s *Store) put(i int, key, value []byte) bool {
	if !s.fits(&s.buckets[i], key, value) || s.exceedsRation(i, key, EntryOverhead+len(key)+len(value)) {
		// The flag makes Atomically fail even if the application ignores the result.
		s.journal.refused = true
		return false
	}

	if s.journal.depth > 0 {
		s.remember(i, key)
	}
	s.set(i, key, value)
	return true
}

// set stores an entry in bucket i, whether or not there is room for it.
func (s *Store) set(i int, key, value []byte) {
	// Build the entry in a separate buffer, because value may alias the bucket.
	entry := crypto.AppendBytes(s.entry[:0], key)
	var large *ref
	if len(value) > MaxInline {
		// Hashing is put off until a digest is needed, by which time the value may have been overwritten.
		r := s.values.add(value)
		large = &r
		entry = append(crypto.AppendU32(entry, uint32(len(value))), noDigest[:]...)
	} else {
		entry = crypto.AppendBytes(entry, value)
	}
	s.entry = entry

	s.replace(i, key, entry, large, EntryOverhead+len(key)+len(value))
}

// fits reports whether there is room for an entry in bucket b. It looks up the entry being replaced only when space
// is tight.
func (s *Store) fits(b *chunk, key, value []byte) bool {
	grow := EntryOverhead + len(key) + len(value)
	room := min(MaxBucket-b.bytes(), s.limit-s.Size())
	if grow <= room {
		return true
	}

	// The room may be negative, for example after the limit has been lowered. A write that does not enlarge its entry
	// is allowed even then.
	c, _ := b.part(key)
	return grow-c.bytesOf(c.find(key)) <= max(room, 0)
}

// Delete removes key if it exists.
func (s *Store) Delete(key []byte) { s.remove(BucketOf(key), key) }

func (s *Store) remove(i int, key []byte) {
	if s.journal.depth > 0 {
		s.remember(i, key)
	}
	s.replace(i, key, nil, nil, 0)
}

// replace sets the entry for key in bucket i, or deletes it if entry is nil. large refers to the entry's long
// value, if it has one, and wireSize is the entry's wire size.
func (s *Store) replace(i int, key, entry []byte, large *ref, wireSize int) {
	bucket := &s.buckets[i]
	part, partIndex := bucket.part(key)
	at := part.find(key)
	if at.size == 0 && entry == nil {
		return
	}

	// A bucket that is dirty but not patched has already been copied, or is not needed by any snapshot.
	if !s.dirty.has(i) || s.patched.has(i) {
		s.keep(i, write{part: partIndex, at: at, size: len(entry), isLong: large != nil})
	}

	grow := wireSize - part.bytesOf(at)
	bucketSize := bucket.bytes() + grow
	s.spaces.count(i, key, grow)
	s.spaces.countShares(i, key, grow)
	s.noteWrite(i, key, max(wireSize, EntryOverhead+len(key)))
	if at.size == 0 {
		s.order.change(i, key, +1)
	} else if entry == nil {
		s.order.change(i, key, -1)
	}

	// The old long value cannot simply be freed, because a snapshot may still refer to it.
	if at.isLarge {
		digest := part.data[at.offset+at.size-len(noDigest) : at.offset+at.size]
		hashed := !bytes.Equal(digest, noDigest[:])
		s.versions.replaced(i, part.more.large[at.large], hashed)
	}

	part.put(at, entry, large)
	if len(part.data) == 0 {
		bucket.drop(partIndex)
	} else if len(part.data) > chunkSize {
		bucket.split(part, partIndex, evenParts)
	}

	// The size is recorded last, because splitting the bucket may reset it.
	s.size += grow
	bucket.setBytes(bucketSize)
}

// firstChange prepares bucket i for its first write since the last checkpoint. If the digest in progress still needs
// the bucket, hashing is normally left for later, when the old content is restored from the version, so that the
// current batch is not delayed. The bucket is hashed right away only if there is no version or it has long values.
func (s *Store) firstChange(i int) {
	s.versions.merge(mergeRate)

	// Hashing fills in the digests of the long values. They must be there before the bucket is copied, and replace
	// relies on them to recognise the values that existed at the checkpoint.
	if s.tree.pending.has(i) && (len(s.versions.list) == 0 || s.buckets[i].hasLarge()) {
		s.tree.leaf(i, &s.buckets[i])
	}
	s.dirty.add(i)
}

// Checkpoint starts a digest of the current state and returns a snapshot of it. Later writes affect neither.
func (s *Store) Checkpoint() *Snapshot {
	// The tree holds one digest at a time, so finish the previous one if it is still in progress.
	s.CheckpointRoot()

	copy(s.tree.pending, s.dirty)
	s.tree.from = 0

	s.unsaved.join(s.dirty)
	clear(s.dirty)
	clear(s.patched)
	return s.versions.begin(s)
}

// Digest advances the digest that Checkpoint started. The argument limits the number of buckets or tree nodes that it
// hashes. It reports whether the digest is complete.
func (s *Store) Digest(most int) (done bool) { return s.tree.step(s.buckets, s.changed, most) }

// changed returns the record of how bucket i has changed since the last checkpoint, and the entries that it had at
// that checkpoint, which may alias scratch. It returns nil if the bucket is unchanged.
func (s *Store) changed(i int, scratch *Bucket) (c *change, entries []byte) {
	if !s.dirty.has(i) {
		return nil, nil
	}

	last := len(s.versions.list) - 1
	return s.versions.list[last].find(i), s.versions.content(last, i, scratch).Entries
}

// hashPending hashes bucket i if the digest in progress has not covered it yet.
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

// CheckpointRoot completes the digest that Checkpoint started, and returns it.
func (s *Store) CheckpointRoot() crypto.Digest {
	for !s.Digest(NumBuckets) {
	}
	return s.tree.Root()
}

// Root returns the digest of the current state. Two stores have the same root if they hold the same keys and
// values. Root takes several milliseconds, so a running replica uses Checkpoint and Digest to spread the work out.
func (s *Store) Root() crypto.Digest {
	last := s.CheckpointRoot()
	if s.dirty.count() == 0 {
		return last
	}

	// Work on copies, because the snapshots rely on the tree to describe the last checkpoint.
	level := slices.Clone(s.tree.levels[0])
	for _, i := range slices.Clone(s.dirty).pop(0, NumBuckets, nil) {
		level[i] = s.tree.bucket(i, &s.buckets[i])
	}
	return RootOf(s.tree.c, level)
}
