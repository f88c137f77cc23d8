package merkle

import (
	"bytes"
	"iter"
	"slices"
)

// Scan returns copies of the entries whose keys start with prefix, in ascending order of key. It collects all keys
// before it yields any, so that writes during the loop cannot make the result depend on how the buckets happen to be
// laid out. It implements statemachine.Scanner.
func (s *Store) Scan(prefix []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		var keys [][]byte
		for i := range s.buckets {
			s.buckets[i].eachKey(func(key []byte) {
				if bytes.HasPrefix(key, prefix) && BucketOf(key) == i {
					keys = append(keys, bytes.Clone(key))
				}
			})
		}
		slices.SortFunc(keys, bytes.Compare)
		for _, key := range keys {
			value, ok := s.Get(key)
			if ok && !yield(key, bytes.Clone(value)) {
				return
			}
		}
	}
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
