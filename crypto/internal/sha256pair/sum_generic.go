//go:build !amd64 || purego

package sha256pair

import "crypto/sha256"

// Sum returns SHA-256(pa || a) and SHA-256(pb || b).
func Sum(pa, a, pb, b []byte) (da, db [sha256.Size]byte) { return sumEach(pa, a, pb, b) }

func sumAll[D digest](sums []D, m *messages) { sumPairs(sums, m) }
