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

		// stops yields a key if appropriate, and reports whether the caller has ended the loop. The loop's body may
		// have deleted the key, so it is looked up again if any entry has appeared or disappeared.
		stops := func(key []byte) bool {
			exists := within(key)
			if exists && s.order.changes != changesAtStart {
				_, exists = s.Get(key)
			}
			return exists && !yield(bytes.Clone(key))
		}

		// The clone of the tree shares its runs with the index. While there are readers, a write replaces a run instead
		// of modifying it, so the clone is unaffected.
		index.readers++
		defer func() { index.readers-- }()
		first, _ := index.find(start)
		for low, r := range index.runs.Clone().Ascend(btreemap.GE(first), btreemap.Max[[]byte]()) {
			if beyond(low) || slices.ContainsFunc(r.keys(), stops) {
				return
			}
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
