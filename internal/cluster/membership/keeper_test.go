package membership

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

func TestProofsAreExaminedWithoutTheLock(t *testing.T) {
	c, err := FromReplicas(crypto.ClusterID{1}, []Replica{{Addr: "a"}, {Addr: "b"}, {Addr: "c"}, {Addr: "d"}})
	if err != nil {
		t.Fatal(err)
	}
	var proofs epochproof.Chain // Each of them claims to be the cluster's first change.
	for n := range uint64(10) {
		proofs = append(proofs, &message.EpochStart{Epoch: message.Epoch{Number: n + 1, Settings: []byte("x")}})
	}
	for _, from := range []crypto.PublicKey{nil, c.anchor.Keys[1]} {
		k, examined := NewKeeper(c, crypto.Digest{}, nil), 0
		k.follower.Load().Usable = func(*message.EpochStart) bool {
			if !k.mu.TryLock() {
				t.Fatal("a proof is examined under the lock")
			}
			defer k.mu.Unlock()
			examined++
			return true
		}
		k.Hear(from, 10, proofs)
		if examined != 1 || k.Cluster() != c {
			t.Errorf("%d first changes were examined, and the epoch is %d; want 1 and 0", examined, k.Cluster().Epoch())
		}
	}
}
