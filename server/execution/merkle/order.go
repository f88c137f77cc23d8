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
// write appends its key to a run, and a run is sorted when it is read or split.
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

// keys returns the keys that exist, in order.
func (r *run) keys() [][]byte {
	all := slices.AppendSeq(make([][]byte, 0, r.listed), listedKeys(r.list))
	slices.SortFunc(all, bytes.Compare)

	// Sorting has brought the occurrences of each key together, where they cancel out in pairs.
	live := all[:0]
	for _, key := range all {
		if last := len(live) - 1; last >= 0 && bytes.Equal(live[last], key) {
			live = live[:last]
		} else {
			live = append(live, key)
		}
	}
	return live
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

// change records that the entry for key in bucket i appears (+1) or disappears (-1). Timers and marks are left out.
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
