package merkle

import (
	"bytes"
	"slices"

	"github.com/RaduBerinde/btreemap"

	"github.com/pbft-go/pbft/crypto"
)

// keyIndex keeps the application's keys under some prefixes in order. It is not part of the replicated state.
//
// A tree with an item for each key would triple the cost of adding one. So the tree only divides the keys into runs, a
// write appends its key to a run, and the key gets its place in the order when the run is next read or split.
type keyIndex struct {
	prefixes []string
	wanted   func(key []byte) bool            // selects the keys; nil if there is no index
	runs     *btreemap.BTreeMap[[]byte, *run] // by lower bound; the first bound is empty
	readers  int                              // the number of loops that share the runs
	changes  uint64                           // counts the entries that have appeared or disappeared
}

// A run has a key list to which a key is added whenever it appears or disappears. The key exists if it occurs an odd
// number of times.
type run struct {
	list         []byte
	listed, live int // the numbers of keys in the list, and of keys that exist

	order  []int // the offsets of the keys that exist according to list[:sorted], in the order of the keys
	sorted int
}

// maxRun is the number of keys at which a run is split in half.
const maxRun = 256

// newRun returns a run with copies of the given keys.
func newRun(keys [][]byte) *run {
	size := 0
	for _, key := range keys {
		size += 4 + len(key)
	}

	r := &run{list: slices.Grow([]byte(nil), size)}
	for _, key := range keys {
		r.add(key, +1)
	}
	return r
}

// add records that a key appears (+1) or disappears (-1).
func (r *run) add(key []byte, by int) {
	r.list = crypto.AppendBytes(r.list, key)
	r.listed++
	r.live += by
}

// sort brings the order up to date. Each listed key is placed only once, however often the run is read.
func (r *run) sort() {
	if r.sorted == len(r.list) {
		return
	}

	// An earlier copy of this run may share the old order.
	r.order = append(make([]int, 0, max(r.live, len(r.order))), r.order...)
	for key := range listedKeys(r.list[r.sorted:]) {
		if i, exists := r.search(key); exists {
			r.order = slices.Delete(r.order, i, i+1)
		} else {
			r.order = slices.Insert(r.order, i, r.sorted)
		}
		r.sorted += 4 + len(key)
	}
}

// search returns the position that key has in the order, or would have.
func (r *run) search(key []byte) (i int, exists bool) {
	compare := func(offset int, key []byte) int { return bytes.Compare(r.keyAt(offset), key) }

	// A new run lists its keys in order, so most keys belong at the end.
	if n := len(r.order); n == 0 || compare(r.order[n-1], key) < 0 {
		return n, false
	}
	return slices.BinarySearchFunc(r.order, key, compare)
}

func (r *run) keyAt(offset int) []byte { return entryKey(r.list[offset:]) }

// between returns the offsets of the keys from start up to, but not including, end. A nil end means no bound.
func (r *run) between(start, end []byte) []int {
	r.sort()
	from, _ := r.search(start)
	if end == nil {
		return r.order[from:]
	}

	to, _ := r.search(end)
	return r.order[from:max(from, to)]
}

// keys returns the keys that exist, in order.
func (r *run) keys() [][]byte {
	r.sort()
	keys := make([][]byte, len(r.order))
	for i, offset := range r.order {
		keys[i] = r.keyAt(offset)
	}
	return keys
}

// SetOrdered indexes the keys of s that have one of the given prefixes, from now on.
func SetOrdered(s *Store, prefixes []string) {
	s.order = keyIndex{prefixes: slices.Clone(prefixes), wanted: func(key []byte) bool {
		return slices.ContainsFunc(s.order.prefixes, func(p string) bool { return bytes.HasPrefix(key, []byte(p)) })
	}}
	s.order.build(s, s.workers())
}

// find returns the run that key belongs to, and its lower bound.
func (x *keyIndex) find(key []byte) (low []byte, r *run) {
	for low, r = range x.runs.Descend(btreemap.LE(key), btreemap.Min[[]byte]()) {
		break
	}
	return low, r
}

// change records that the entry for key in bucket i appears (+1) or disappears (-1). Timers and system entries are left
// out.
func (x *keyIndex) change(i int, key []byte, by int) {
	x.changes++
	if x.wanted == nil || !x.wanted(key) || BucketOf(key) != i {
		return
	}

	low, r := x.find(key)
	if x.readers > 0 {
		// A loop in KeysIn must go on seeing the run as it was. The copy can share the list, which only grows.
		r = new(*r)
		x.runs.ReplaceOrInsert(low, r)
	}

	r.add(key, by)
	switch {
	case r.live == 0 && len(low) > 0:
		// The preceding run takes over the range. The first run always stays, so that every key belongs to one.
		x.runs.Delete(low)
	case r.live == maxRun:
		keys := r.keys()
		x.setRun(low, keys[:maxRun/2])
		x.setRun(bytes.Clone(keys[maxRun/2]), keys[maxRun/2:])
	case r.listed > 2*r.live:
		// Without compaction, a key that keeps appearing and disappearing would make the list grow for ever.
		x.setRun(low, r.keys())
	}
}

func (x *keyIndex) setRun(low []byte, keys [][]byte) { x.runs.ReplaceOrInsert(low, newRun(keys)) }

// replaceBucket records that bucket b, whose index is i, is about to have the given entries instead of its own.
func (x *keyIndex) replaceBucket(i int, b *chunk, entries []byte) {
	add := func(key []byte) { x.change(i, key, +1) }

	// Walk through the old and the new keys together, so that a key that is in both leaves the index untouched.
	rest := chunk{data: entries}
	b.eachKey(func(key []byte) {
		at := rest.find(key)
		added := chunk{data: rest.data[:at.offset]}
		added.eachKey(add)
		rest.data = rest.data[at.offset+at.size:]
		if at.size == 0 {
			x.change(i, key, -1)
		}
	})
	rest.eachKey(add)
}
