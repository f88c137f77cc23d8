//go:build !purego

package sha256pair

import (
	"crypto/sha256"
	"encoding/binary"

	"golang.org/x/sys/cpu"
)

// hasVectors reports whether this processor can run eight_amd64.s.
var hasVectors = cpu.X86.HasAVX2 && cpu.X86.HasAVX512F && cpu.X86.HasAVX512VL

const lanes = 8

// states holds the SHA-256 states of all lanes, transposed: word a of every lane, then word b, and so on.
type states [8][lanes]uint32

// initialWords holds the initial values of the words a to h.
var initialWords = [8]uint32{
	0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19,
}

// blocks8 hashes n 64-byte blocks from each pointer in p into the corresponding lane of s. n must be at least 1.
//
//go:noescape
func blocks8(s *states, p *[lanes]*byte, n uint64)

// maxBlocks limits the work of one call to blocks8, which the scheduler cannot preempt.
const maxBlocks = 256

func sumAll[D digest](sums []D, m *messages) {
	if hasVectors && !hasSHA && len(sums) > 1 {
		sumEights(sums, m)
		return
	}
	sumPairs(sums, m)
}

// sumEights hashes eight messages at a time. Each message goes to the next free lane, so their lengths may differ.
func sumEights[D digest](sums []D, m *messages) {
	var (
		s       states
		all     [lanes]lane
		message [lanes]int // the index of the message in each lane
		at      [lanes]*byte
		buf     [blockSize]byte
	)
	for waiting := 0; ; {
		n := maxBlocks
		some := (*byte)(nil)
		for i := range all {
			l := &all[i]
			if l.done == l.total && waiting < len(sums) {
				*l = lane{}
				message[i] = waiting
				l.init(m.start(buf[:0], waiting), m.bodies[waiting])
				s.reset(i)
				waiting++
			}

			at[i] = nil
			if l.done < l.total {
				p, blocks := l.next(m.bodies[message[i]])
				at[i] = p
				some = p
				n = min(n, blocks)
			}
		}
		if some == nil {
			return
		}

		for i := range at {
			if at[i] == nil {
				at[i] = some // an idle lane still needs valid memory to read
			}
		}
		blocks8(&s, &at, uint64(n))

		for i := range all {
			if l := &all[i]; l.done < l.total {
				l.done += n
				if l.done == l.total {
					sums[message[i]] = s.digest(i)
				}
			}
		}
	}
}

func (s *states) reset(lane int) {
	for w := range s {
		s[w][lane] = initialWords[w]
	}
}

func (s *states) digest(lane int) (d [sha256.Size]byte) {
	for w := range s {
		binary.BigEndian.PutUint32(d[4*w:], s[w][lane])
	}
	return d
}
