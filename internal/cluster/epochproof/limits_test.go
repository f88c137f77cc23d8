package epochproof

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

// Anybody may deliver proofs, so a delivery must not cost more than its valid signatures.
func TestProofsAreVerifiedOnlyUpToTheFirstInvalidSignature(t *testing.T) {
	for valid := range 4 {
		proofs := history(slices.Repeat([]string{"abcd"}, 50)...)
		for _, m := range proofs {
			for i := valid; i < len(m.Certificate.Votes); i++ {
				m.Certificate.Votes[i].Signature[0]++
			}
		}
		f, verified := Follower{Anchor: anchorOf("abcd")}, 0
		f.Anchor.Check = func(key crypto.PublicKey, c crypto.ClusterID, tag crypto.Tag, signed, sig []byte) error {
			verified++
			return crypto.Verify(key, c, tag, signed, sig)
		}
		f.Hear(key('x'), proofs)
		if verified != valid+1 || f.Anchor.Epoch != 0 {
			t.Errorf("%d signatures were verified and the epoch is %d, want %d and 0", verified, f.Anchor.Epoch, valid+1)
		}
	}
}
