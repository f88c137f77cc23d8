//go:build !purego

package sha256pair

import (
	"crypto/sha256"
	"encoding/binary"

	"golang.org/x/sys/cpu"
)

// hasSHA reports whether this processor can run blocks_amd64.s. Any processor with AVX has CPUID leaf 7, which
// indicates support for the SHA instructions. A test overrides this variable.
var hasSHA = cpu.X86.HasAVX && cpuidSHA()

func cpuidSHA() bool

// state is a SHA-256 state, with its words in the order that the SHA instructions use: f, e, b, a, h, g, d, c.
type state [8]uint32

var initial = state{
	0x9b05688c, 0x510e527f, 0xbb67ae85, 0x6a09e667,
	0x5be0cd19, 0x1f83d9ab, 0xa54ff53a, 0x3c6ef372,
}

// k256 holds the round constants for blocks_amd64.s.
var k256 = [64]uint32{ //nolint:unused // the assembler reads it
	0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
	0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
	0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
	0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
	0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
	0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
	0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
	0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2,
}

// blocks2 hashes n blocks of 64 bytes from pa into sa, and n from pb into sb.
//
//go:noescape
func blocks2(sa, sb *state, pa, pb *byte, n uint64)

// Sum returns SHA-256(pa || a) and SHA-256(pb || b). A prefix may be longer than 64 bytes, but Sum is then no
// faster than crypto/sha256. Sum does not allocate, and is safe for concurrent use.
func Sum(pa, a, pb, b []byte) (da, db [sha256.Size]byte) {
	if !hasSHA || max(len(pa), len(pb)) > blockSize {
		return sumEach(pa, a, pb, b)
	}
	var la, lb lane
	la.init(pa, a)
	lb.init(pb, b)
	for {
		at, na := la.next(a)
		bt, nb := lb.next(b)
		n := min(na, nb)
		if n == 0 {
			break
		}
		blocks2(&la.state, &lb.state, at, bt, uint64(n))
		la.done += n
		lb.done += n
	}
	la.finish(a)
	lb.finish(b)
	return la.digest(), lb.digest()
}

// A lane is a message that is being hashed. It has up to three parts: a head block that starts with the prefix,
// whole blocks that are read from the message in place, and one or two tail blocks with the end of the message
// and the padding.
type lane struct {
	state state
	head  [blockSize]byte
	tail  [2 * blockSize]byte
	heads int // number of head blocks: 1, or 0 if prefix and message together are shorter than a block
	skip  int // number of bytes of the message that are in head
	whole int // number of blocks that are read in place
	total int // number of blocks in all three parts
	done  int // number of blocks hashed so far
}

// init prepares the lane to hash prefix || m. The prefix must not be longer than one block.
func (l *lane) init(prefix, m []byte) {
	l.state = initial
	size := len(prefix) + len(m)
	var used int // bytes of tail that are in use
	if size < blockSize {
		used = copy(l.tail[:], prefix)
		used += copy(l.tail[used:], m)
	} else {
		l.heads = 1
		l.skip = copy(l.head[copy(l.head[:], prefix):], m)
		l.whole = (len(m) - l.skip) / blockSize
		used = copy(l.tail[:], m[l.skip+l.whole*blockSize:])
	}
	l.tail[used] = 0x80
	end := blockSize
	if used+1 > blockSize-8 {
		end += blockSize
	}
	binary.BigEndian.PutUint64(l.tail[end-8:], uint64(size)*8)
	l.total = l.heads + l.whole + end/blockSize
}

// next returns the address of the next block and the number of contiguous blocks there, which is 0 at the end
// of the message. The lane keeps no pointer to m, so the caller passes it in each time.
func (l *lane) next(m []byte) (p *byte, n int) {
	toTail := l.heads + l.whole - l.done
	switch {
	case l.done < l.heads:
		return &l.head[0], l.heads - l.done
	case toTail > 0:
		return &m[l.skip+(l.done-l.heads)*blockSize], toTail
	case l.done < l.total:
		return &l.tail[-toTail*blockSize], l.total - l.done
	}
	return nil, 0
}

// finish hashes the blocks that have no counterpart in the other lane. It passes them to both inputs of blocks2 and
// discards the second result, which takes no longer than hashing them once.
func (l *lane) finish(m []byte) {
	var unused state
	for p, n := l.next(m); n > 0; p, n = l.next(m) {
		blocks2(&l.state, &unused, p, p, uint64(n))
		l.done += n
	}
}

func (l *lane) digest() (d [sha256.Size]byte) {
	for i, at := range [...]int{3, 2, 7, 6, 1, 0, 5, 4} { // a to h
		binary.BigEndian.PutUint32(d[4*i:], l.state[at])
	}
	return d
}
