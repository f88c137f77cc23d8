// Package sha256pair hashes messages side by side: in pairs with the SHA instructions of amd64, and
// otherwise in the eight lanes of AVX-512 registers.
//
// The rounds of SHA-256 depend on each other. A processor's SHA instructions take four
// cycles for two rounds, but could start two others after two cycles, so one message
// leaves half of the unit idle. On AMD Zen 5, two interleaved messages of 4 KiB take 2.2 µs,
// and 4.2 µs with crypto/sha256.
//
// Intel's Skylake and Cascade Lake servers have no SHA instructions. There a vector instruction does
// the same step for eight messages.
//
// On other processors, or with the build tag purego, crypto/sha256 hashes one message after the other.
package sha256pair

import "crypto/sha256"

const blockSize = sha256.BlockSize

// sumEach is Sum with crypto/sha256, one message after the other.
func sumEach(pa, a, pb, b []byte) (da, db [sha256.Size]byte) { return sumOne(pa, a), sumOne(pb, b) }

func sumOne(prefix, m []byte) (d [sha256.Size]byte) {
	h := sha256.New()
	h.Write(prefix)
	h.Write(m)
	h.Sum(d[:0])
	return d
}
