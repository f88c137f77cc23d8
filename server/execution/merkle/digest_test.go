package merkle

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/pbft-go/pbft/internal/longtest"
)

// TestADigestCoversTheCheckpointedState checks that writes made while a digest is in progress do not affect it,
// including writes to buckets that were empty at the checkpoint.
func TestADigestCoversTheCheckpointedState(t *testing.T) {
	rnd := rand.New(rand.NewPCG(6, 6))
	s, content := New(testCluster), map[string]string{}
	write := func() {
		k, v := fmt.Sprint("k", rnd.IntN(100)), text(rnd.IntN(2)*rnd.IntN(2*MaxInline))
		if rnd.IntN(2) == 0 {
			s.Delete([]byte(k))
			delete(content, k)
			return
		}
		s.Put([]byte(k), []byte(v))
		content[k] = v
	}
	for range longtest.Pick(50, 300) {
		for range 30 {
			write()
		}
		held := s.Checkpoint()
		want := fill(rnd, content).Root()
		for range rnd.IntN(3) {
			s.Digest(1 + rnd.IntN(20))
			for range rnd.IntN(30) {
				write()
			}
		}
		if rnd.IntN(3) == 0 {
			held.Release()
		}
		if got := s.CheckpointRoot(); got != want {
			t.Fatalf("root %s, want %s", got, want)
		}
		if held.version != nil {
			held.Release()
		}
	}
}
