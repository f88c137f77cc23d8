package merkle

import "math/bits"

// bitset is a set of small integers, such as bucket indexes.
type bitset []uint64

// newBitset returns an empty set with room for every bucket.
func newBitset() bitset { return make(bitset, NumBuckets/64) }

func (s bitset) add(i int)      { s[i/64] |= 1 << (i % 64) }
func (s bitset) remove(i int)   { s[i/64] &^= 1 << (i % 64) }
func (s bitset) has(i int) bool { return s[i/64]&(1<<(i%64)) != 0 }

// join adds the elements of o to s. It does nothing if s is nil.
func (s bitset) join(o bitset) {
	for i := range s {
		s[i] |= o[i]
	}
}

// count returns the number of elements in s.
func (s bitset) count() (n int) {
	for _, word := range s {
		n += bits.OnesCount64(word)
	}
	return n
}

// pop removes elements from s in ascending order, and appends them to out. It starts at the word that contains from,
// and the argument most limits how many it removes.
func (s bitset) pop(from, most int, out []int) []int {
	for w := from / 64; w < len(s) && most > 0; w++ {
		for word := s[w]; word != 0 && most > 0; word &= word - 1 {
			out = append(out, w*64+bits.TrailingZeros64(word))
			s[w] = word & (word - 1)
			most--
		}
	}
	return out
}
