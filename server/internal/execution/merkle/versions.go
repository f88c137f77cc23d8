package merkle

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// versions implements snapshots by copy-on-write. Before a bucket changes after a checkpoint, the newest version
// records enough to restore it (see changes.go). The store therefore stays compact and is updated in place, and a
// snapshot uses memory only for what changes.
type versions struct {
	list    []*version // oldest first; new changes are recorded in the last version
	unused  *version   // a released version whose memory the next one reuses, or nil
	merging *version   // the version that its successor is being merged into, or nil
	merged  int        // the number of the successor's buckets merged so far
	values  *values
	buckets []chunk // the store's buckets
	scratch Bucket
}

// version records how the state at one checkpoint differs from the state at the next. The newest version records
// how it differs from the current state.
type version struct {
	held     int // the number of unreleased snapshots of this version
	buckets  []change
	patches  []patch
	large    []ref    // the long values of the copied buckets
	replaced []oldRef // long values that the store has dropped but the copies may still refer to
	segments [][]byte // backing memory for the entries of copies and patches
	used     int      // the number of segments in use
	index    []uint32 // maps a bucket to its position in buckets, plus one; nil until first needed
	indexed  int      // the number of elements of buckets that index covers
}

// Bucket is the content of a bucket at one point in time.
type Bucket struct {
	index   int
	Entries []byte // the canonical encoding, with digests in place of long values
	large   []ref  // the long values, in the order of their entries
	leaf    crypto.Digest
}

// oldRef is a long value that has been removed from the given bucket.
type oldRef struct {
	ref
	bucket uint16
}

// segmentSize is the size, in bytes, of the blocks that are allocated for the entries of copies and patches.
const segmentSize = 1 << 20

// begin starts a new version, and returns the snapshot that holds it.
func (v *versions) begin(s *Store) *Snapshot {
	next := v.unused
	v.unused = nil
	if next == nil {
		next = &version{}
	}

	next.held = 1
	v.list = append(v.list, next)
	return &Snapshot{store: s, version: next}
}

// add adds a change for a bucket whose digest was leaf. The caller must then fill in a copy or a patch.
func (v *version) add(bucket int, leaf crypto.Digest) *change {
	v.buckets = append(v.buckets, change{Bucket: Bucket{index: bucket, leaf: leaf}})
	return &v.buckets[len(v.buckets)-1]
}

// replaced disposes of a long value that the store no longer needs. hashed says whether the value's entry had its
// digest. If so, the value existed at the last checkpoint, and is retained because a copy of its bucket may refer
// to it.
func (v *versions) replaced(bucket int, r ref, hashed bool) {
	if last := len(v.list) - 1; hashed && last >= 0 {
		v.list[last].replaced = append(v.list[last].replaced, oldRef{ref: r, bucket: uint16(bucket)})
	} else {
		v.values.remove(r)
	}
}

// room returns an empty slice with a capacity of size bytes.
func (v *version) room(size int) []byte {
	// Large requests are allocated separately, so that at most a quarter of a full segment goes unused.
	if size > segmentSize/4 {
		return make([]byte, 0, size)
	}

	if v.used == 0 || cap(v.segments[v.used-1])-len(v.segments[v.used-1]) < size {
		if v.used == len(v.segments) {
			v.segments = append(v.segments, make([]byte, 0, segmentSize))
		}
		v.used++
	}

	s := &v.segments[v.used-1]
	at := len(*s)
	*s = (*s)[:at+size]
	return (*s)[at:at:len(*s)]
}

// find returns the version's change for a bucket, or nil if the bucket did not change during this version.
func (v *version) find(bucket int) *change {
	// The index is brought up to date here rather than in add, so a version that is never searched does not pay for it.
	if v.index == nil {
		v.index = make([]uint32, NumBuckets)
	}
	for ; v.indexed < len(v.buckets); v.indexed++ {
		v.index[v.buckets[v.indexed].index] = uint32(v.indexed) + 1
	}

	if i := v.index[bucket]; i > 0 {
		return &v.buckets[i-1]
	}
	return nil
}

// release frees the oldest versions, up to the first one that a snapshot still holds.
func (v *versions) release() {
	// A version that nobody holds must stay as long as an older one does, whose snapshots read through it.
	for len(v.list) > 0 && v.list[0].held == 0 {
		old := v.list[0]
		v.list = v.list[1:]
		if old == v.merging {
			v.merging = nil
		}

		for _, r := range old.replaced {
			v.values.remove(r.ref)
		}
		v.recycle(old)
	}

	v.beginMerge()
}

// beginMerge starts merging two adjacent versions if there are too many.
func (v *versions) beginMerge() {
	if v.merging != nil {
		return
	}

	if i := Surplus(len(v.list), func(i int) bool { return v.list[i].held > 0 }); i > 0 {
		v.merging = v.list[i-1]
		v.merged = 0
	}
}

// clear removes all versions.
func (v *versions) clear() {
	for _, old := range v.list {
		for _, r := range old.replaced {
			v.values.remove(r.ref)
		}
	}

	v.list = nil
	v.merging = nil
}

// MaxIdle is the number of unused versions that may accumulate behind one that is still held. Merging copies much
// of the state, so the limit is high enough for a save to finish first.
const MaxIdle = 4

// Surplus returns the index of the first of n versions that should be merged into its predecessor, or 0 if no merge
// is needed. Without merging, a version that is held for a long time would retain every change made since.
func Surplus(n int, held func(i int) bool) (first int) {
	// The oldest version has no predecessor, and the newest is still recording changes, so neither is a candidate.
	idle := 0
	for i := n - 2; i > 0; i-- {
		if !held(i) {
			idle++
			first = i
		}
	}

	if idle <= MaxIdle {
		return 0
	}
	return first
}

// mergeRate is the number of buckets that are merged for each bucket that changes. It exceeds 1 so that merging
// outpaces new changes.
const mergeRate = 2

// merge advances the merge in progress, moving what the older version needs out of its successor. The argument limits
// the number of buckets or values that it handles, because merging everything at once would stall a batch for tens of
// milliseconds. Both versions remain valid until the merge is complete.
func (v *versions) merge(most int) {
	if v.merging == nil {
		return
	}

	i := slices.Index(v.list, v.merging) + 1
	into := v.merging
	next := v.list[i]

	// The older version needs its own copy of every bucket that next has changed. Patches would not do, because they
	// apply to the bucket as of next's checkpoint, which cannot be restored once next is gone.
	for ; most > 0 && v.merged < len(next.buckets); most-- {
		later := &next.buckets[v.merged]
		switch c := into.find(later.index); {
		case c == nil:
			old := v.content(i, later.index, &v.scratch)
			into.setCopy(into.add(later.index, later.leaf), len(old.Entries), old.appendTo)
		case !c.isCopy():
			v.makeCopy(i-1, c)
		}
		v.merged++
	}

	// This loop runs only once all buckets have been merged. A replaced value to which the older version's copy does
	// not refer was written after that checkpoint, so no remaining snapshot can see it.
	for ; most > 0 && len(next.replaced) > 0; most-- {
		last := len(next.replaced) - 1
		r := next.replaced[last]
		next.replaced = next.replaced[:last]
		if slices.Contains(into.find(int(r.bucket)).large, r.ref) {
			into.replaced = append(into.replaced, r)
		} else {
			v.values.remove(r.ref)
		}
	}

	// If some of the allowance is left, both loops have run out of work.
	if most > 0 {
		v.list = slices.Delete(v.list, i, i+1)
		v.merging = nil
		v.recycle(next)
		v.beginMerge()
	}
}

func (b *Bucket) appendTo(data []byte, large []ref) ([]byte, []ref) {
	return append(data, b.Entries...), append(large, b.large...)
}

// recycle resets a version and keeps its memory for the next one.
func (v *versions) recycle(old *version) {
	for i := range old.indexed {
		old.index[old.buckets[i].index] = 0
	}
	clear(old.buckets)
	clear(old.patches)
	for i := range old.used {
		old.segments[i] = old.segments[i][:0]
	}

	// Segments that this version did not use are left to the garbage collector.
	*old = version{
		buckets: old.buckets[:0], patches: old.patches[:0], large: old.large[:0], replaced: old.replaced[:0],
		segments: old.segments[:old.used:old.used], index: old.index,
	}
	v.unused = old
}
