package merkle

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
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

// withSplitBuckets returns a store whose keys are so long that any two in the same bucket split it, and the indexes of
// those buckets.
func withSplitBuckets(tb testing.TB) (s *Store, split []int) {
	s = New(testCluster)
	for i := range 4000 {
		s.Put([]byte(fmt.Sprint(text(chunkSize/2), i)), []byte(text(MaxInline+i%2)))
	}
	for i := range s.buckets {
		if len(s.buckets[i].parts()) > 0 {
			split = append(split, i)
		}
	}
	if len(split) < 2*batchSize {
		tb.Fatalf("%d buckets are split, but the test needs at least %d", len(split), 2*batchSize)
	}
	return s, split
}

func TestSplitBucketsThatAreHashedTogetherKeepTheirDigests(t *testing.T) {
	s, split := withSplitBuckets(t)
	for range 2 { // The first digest covers all buckets, and the second only the split ones.
		(&moment{s.Checkpoint(), s.CheckpointRoot()}).check(t)
		for _, i := range split {
			s.Put(bytes.Clone(entryKey(s.buckets[i].parts()[0].data)), []byte(text(2*MaxInline)))
		}
	}
}

func BenchmarkDigestOfSplitBuckets(b *testing.B) {
	s, split := withSplitBuckets(b)
	rootOf(s)
	for b.Loop() {
		for _, i := range split {
			s.dirty.add(i)
		}
		rootOf(s)
	}
}
