package request

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

func TestBlockHasherComputesTheDigestOfTheList(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	var h BlockHasher
	for round := range 200 {
		c, session := crypto.ClusterID{byte(round % 2)}, rnd.Uint64()
		var list []byte
		h.Reset(c)
		for range rnd.IntN(300) {
			r := Result{N: rnd.Uint64(), Number: rnd.Uint64(), Status: Status(1 + rnd.IntN(3)), Tombstone: rnd.IntN(4) == 0}
			if r.Tombstone {
				r.Digest, r.Size = crypto.Digest{byte(round)}, rnd.Uint64()
			} else {
				r.Value = bytes.Repeat([]byte{byte(round)}, rnd.IntN(2)*rnd.IntN(3*directValue))
			}
			list = AppendResult(list, session, &r)
			h.Add(session, &r)
		}
		if got, want := h.Sum(), BlockDigest(c, list); got != want {
			t.Fatalf("round %d: Sum = %s, want the digest of the list, %s", round, got, want)
		}
	}
}
