package merkle

import (
	"bytes"
	"iter"
	"slices"

	"github.com/RaduBerinde/btreemap"

	"github.com/pbft-go/pbft/server/statemachine"
)

// Scan implements statemachine.Scanner.
func (s *Store) Scan(prefix []byte) iter.Seq2[[]byte, []byte] {
	return statemachine.Range(s, prefix, statemachine.PrefixEnd(prefix))
}

// KeysIn implements statemachine.Ranger. With or without the index, it considers the keys that exist when the loop
// begins, so that writes during the loop cannot make the result depend on how this replica stores them.
func (s *Store) KeysIn(start, end []byte) iter.Seq[[]byte] {
	return s.walk(start, end, (*keyIndex).ascend)
}

// KeysDescending is like Store.KeysIn, but begins with the last key of the range.
func KeysDescending(s *Store, start, end []byte) iter.Seq[[]byte] {
	return s.walk(start, end, (*keyIndex).descend)
}

// A direction passes the indexed keys in a range to visit, until that returns false.
//
// It works on a clone of the tree, which shares its runs with the index. While there are readers, a write replaces a
// run instead of modifying it, so the clone is unaffected.
type direction func(x *keyIndex, start, end []byte, visit func(key []byte) bool)

func (s *Store) walk(start, end []byte, traverse direction) iter.Seq[[]byte] {
	// The bounds may alias values that the loop changes.
	start = bytes.Clone(start)
	end = bytes.Clone(end)

	beyond := func(key []byte) bool { return end != nil && bytes.Compare(key, end) >= 0 }
	within := func(key []byte) bool { return bytes.Compare(key, start) >= 0 && !beyond(key) }
	covers := func(prefix string) bool {
		after := statemachine.PrefixEnd([]byte(prefix))
		return bytes.HasPrefix(start, []byte(prefix)) && (after == nil || beyond(after))
	}

	return func(yield func([]byte) bool) {
		index := &s.order
		changesAtStart := s.order.changes

		// If the store's index does not cover the whole range, build a temporary one, at the cost of a full scan.
		if !slices.ContainsFunc(index.prefixes, covers) {
			index = &keyIndex{wanted: within}
			index.build(s, 1) // One request must not occupy every core.
		}

		index.readers++
		defer func() { index.readers-- }()

		traverse(index, start, end, func(key []byte) bool {
			// The loop's body may have deleted the key, so it is looked up again if any entry has appeared or disappeared.
			exists := true
			if s.order.changes != changesAtStart {
				_, exists = s.Get(key)
			}
			return !exists || yield(bytes.Clone(key))
		})
	}
}

func (x *keyIndex) ascend(start, end []byte, visit func(key []byte) bool) {
	first, _ := x.find(start)
	for low, r := range x.runs.Clone().Ascend(btreemap.GE(first), btreemap.Max[[]byte]()) {
		if end != nil && bytes.Compare(low, end) >= 0 {
			return
		}
		for _, offset := range r.between(start, end) {
			if !visit(r.keyAt(offset)) {
				return
			}
		}
	}
}

func (x *keyIndex) descend(start, end []byte, visit func(key []byte) bool) {
	last := btreemap.Max[[]byte]()
	if end != nil {
		last = btreemap.LE(end)
	}

	for low, r := range x.runs.Clone().Descend(last, btreemap.Min[[]byte]()) {
		for _, offset := range slices.Backward(r.between(start, end)) {
			if !visit(r.keyAt(offset)) {
				return
			}
		}
		if bytes.Compare(low, start) <= 0 {
			return
		}
	}
}

// count returns the number of keys for which f, given their bucket, reports true. It scans the whole store.
func (s *Store) count(f func(i int, key []byte) bool) (n int) {
	for i := range s.buckets {
		s.buckets[i].eachKey(func(key []byte) {
			if f(i, key) {
				n++
			}
		})
	}
	return n
}

// eachKey calls f for each key in the bucket, in order. f must not change the bucket.
func (b *chunk) eachKey(f func(key []byte)) {
	b.each(func(part *chunk) {
		for data := part.data; len(data) > 0; {
			size, _ := entrySize(data)
			f(entryKey(data))
			data = data[size:]
		}
	})
}
