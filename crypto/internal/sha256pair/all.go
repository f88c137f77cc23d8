package sha256pair

import (
	"crypto/sha256"
	"fmt"
)

type digest interface{ ~[sha256.Size]byte }

// SumAll sets each sums[i] to SHA-256(prefix || heads[i] || bodies[i]). heads may be nil. The prefix and any
// one head must not exceed 64 bytes in total. SumAll does not allocate, and is safe for concurrent use.
func SumAll[D digest](sums []D, prefix []byte, heads, bodies [][]byte) {
	sumAll(sums[:len(bodies)], &messages{prefix: prefix, heads: heads, bodies: bodies})
}

// messages holds the arguments of SumAll.
type messages struct {
	prefix        []byte
	heads, bodies [][]byte
}

// start appends the prefix and the head of message i to b, which must be empty.
func (m *messages) start(b []byte, i int) []byte {
	b = append(b, m.prefix...)
	if m.heads != nil {
		b = append(b, m.heads[i]...)
	}
	if len(b) > blockSize {
		panic(fmt.Sprintf("sha256pair: a prefix of %d bytes exceeds the limit of %d: move part of it into the body",
			len(b), blockSize))
	}
	return b
}

func sumPairs[D digest](sums []D, m *messages) {
	var a, b [blockSize]byte
	i := 0
	for ; i+1 < len(sums); i += 2 {
		sums[i], sums[i+1] = Sum(m.start(a[:0], i), m.bodies[i], m.start(b[:0], i+1), m.bodies[i+1])
	}
	if i < len(sums) {
		sums[i] = sumOne(m.start(a[:0], i), m.bodies[i])
	}
}
