// Package sha256pair hashes several messages in parallel: two at a time with the SHA instructions of amd64 or, where
// those are missing, eight at a time with AVX-512.
//
// Each round of SHA-256 depends on the previous one. A processor's SHA instructions take four cycles for two rounds,
// but could start two independent rounds after only two cycles, so a single message leaves the unit idle half of the
// time. On AMD Zen 5, two 4 KiB messages take 2.2 µs when interleaved, compared with 4.2 µs using crypto/sha256.
//
// Intel's Skylake and Cascade Lake server processors have no SHA instructions. On those, each vector
// instruction performs the same step for eight messages, without which a backup needs 3 to 11 % more CPU time for
// the puts of pbft bench.
//
// On other processors, or with the purego build tag, the messages are hashed one at a time by crypto/sha256.
package sha256pair

import "crypto/sha256"

const blockSize = sha256.BlockSize

// sumEach implements Sum with crypto/sha256, one message at a time.
func sumEach(pa, a, pb, b []byte) (da, db [sha256.Size]byte) { return sumOne(pa, a), sumOne(pb, b) }

func sumOne(prefix, m []byte) (d [sha256.Size]byte) {
	h := sha256.New()
	h.Write(prefix)
	h.Write(m)
	h.Sum(d[:0])
	return d
}
