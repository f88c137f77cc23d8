package merkle

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// versions makes snapshots by copy-on-write: before a bucket changes after a checkpoint, the newest
// version keeps what it takes to restore it (changes.go). So the store stays small and changes in
// place, and a snapshot costs memory only for what changes.
type versions struct {
	list    []*version // oldest first; changes go into the last one
	unused  *version   // its memory is for the next one
	merging *version   // the one after it is being merged into it, or nil
	merged  int        // buckets of that one
	values  *values
	buckets []chunk // buckets are those of the store.
	scratch Bucket
}

// version is the state at a checkpoint, as far as it differs from the next one.
type version struct {
	held     int // snapshots of it in use
	buckets  []change
	patches  []patch
	large    []ref    // their long values
	replaced []oldRef // long values that the buckets hold, and the store does not any more
	segments [][]byte // the entries of copies and patches, one after the other
	used     int      // segments in use
	index    []uint32 // where in buckets a bucket is, plus one; nil: nobody asked yet
	indexed  int      // buckets in index
}

// Bucket is the content of a bucket at one moment.
type Bucket struct {
	index   int
	Entries []byte // in canonical bytes, with the digests of long values
	large   []ref  // those values
	leaf    crypto.Digest
}

// oldRef is a long value that a bucket had.
type oldRef struct {
	ref
	bucket uint16
}

// segmentSize is how many bytes of entries are allocated at once.
const segmentSize = 1 << 20

func (v *versions) begin(s *Store) *Snapshot {
	next := v.unused
	if v.unused = nil; next == nil {
		next = &version{}
	}
	next.held = 1
	v.list = append(v.list, next)
	return &Snapshot{store: s, version: next}
}

// add adds a change for a bucket that had the given digest. The caller gives it a copy or a patch.
func (v *version) add(bucket int, leaf crypto.Digest) *change {
	v.buckets = append(v.buckets, change{Bucket: Bucket{index: bucket, leaf: leaf}})
	return &v.buckets[len(v.buckets)-1]
}

// replaced takes a long value that the store does not need any more. One whose entry has its
// digest was there at the checkpoint: the copy of its bucket may hold it.
func (v *versions) replaced(bucket int, r ref, hashed bool) {
	if last := len(v.list) - 1; hashed && last >= 0 {
		v.list[last].replaced = append(v.list[last].replaced, oldRef{r, uint16(bucket)})
	} else {
		v.values.remove(r)
	}
}

// room is space for so many bytes.
func (v *version) room(size int) []byte {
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

// find returns the version's change of a bucket, nil if that did not change before the next version.
func (v *version) find(bucket int) *change {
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

// release releases what no snapshot needs any more.
func (v *versions) release() {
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

// beginMerge begins to merge two versions if there are too many.
func (v *versions) beginMerge() {
	if v.merging != nil {
		return
	}
	if i := Surplus(len(v.list), func(i int) bool { return v.list[i].held > 0 }); i > 0 {
		v.merging, v.merged = v.list[i-1], 0
	}
}

// clear removes all versions.
func (v *versions) clear() {
	for _, old := range v.list {
		for _, r := range old.replaced {
			v.values.remove(r.ref)
		}
	}
	v.list, v.merging = nil, nil
}

// MaxIdle is how many versions without a user may follow one that is held.
// Merging costs a copy of much of the state, and a save is done before that.
const MaxIdle = 4

// Surplus returns the first of n versions to merge with the one before it, or 0. Without merging, a
// version that is held for long would keep everything that changed since then.
func Surplus(n int, held func(i int) bool) (first int) {
	idle := 0
	for i := n - 2; i > 0; i-- {
		if !held(i) {
			idle, first = idle+1, i
		}
	}
	if idle <= MaxIdle {
		return 0
	}
	return first
}

// mergeRate is how many buckets are merged when one is copied: more than are added meanwhile.
const mergeRate = 2

// merge moves into a version what it needs of the next one, at most most buckets or values of it:
// all at once would keep a batch waiting for tens of milliseconds. Both stay valid until it is done.
func (v *versions) merge(most int) {
	if v.merging == nil {
		return
	}
	i := slices.Index(v.list, v.merging) + 1
	into, next := v.merging, v.list[i]
	for ; most > 0 && v.merged < len(next.buckets); most-- {
		b := &next.buckets[v.merged]
		switch c := into.find(b.index); {
		case c == nil:
			old := v.content(i, b.index, &v.scratch)
			into.setCopy(into.add(b.index, b.leaf), len(old.Entries), old.appendTo)
		case !c.isCopy():
			v.makeCopy(i-1, c)
		}
		v.merged++
	}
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

// recycle keeps the memory of a version for the next one.
func (v *versions) recycle(old *version) {
	for i := range old.indexed {
		old.index[old.buckets[i].index] = 0
	}
	clear(old.buckets)
	clear(old.patches)
	for i := range old.used {
		old.segments[i] = old.segments[i][:0]
	}
	// What was not needed this time is given back.
	*old = version{
		buckets: old.buckets[:0], patches: old.patches[:0], large: old.large[:0], replaced: old.replaced[:0],
		segments: old.segments[:old.used:old.used], index: old.index,
	}
	v.unused = old
}
