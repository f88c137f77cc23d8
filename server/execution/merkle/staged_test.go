package merkle

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// TestStagedBucketsFormTheTargetState checks that Install produces the other store's state, regardless of what was
// written after the base snapshot.
func TestStagedBucketsFormTheTargetState(t *testing.T) {
	rnd := rand.New(rand.NewPCG(5, 5))
	for round := range longtest.Pick(4, 20) {
		s, other := New(testCluster), New(testCluster)
		s.TrackUnsaved()
		write := func(times int, stores ...*Store) {
			for range times {
				k, v := sameBucket[rnd.IntN(len(sameBucket))], []byte(text(rnd.IntN(3*MaxInline)))
				if rnd.IntN(3) > 0 {
					k = append([]byte("k"), byte(rnd.IntN(256)))
				}
				for _, x := range stores {
					if len(v)%5 == 0 {
						x.Delete(k)
					} else {
						x.Put(k, v)
					}
				}
			}
		}
		write(300, s, other)
		base := s.Checkpoint()
		s.CheckpointRoot()
		saved := base.Leaves()
		s.TakeUnsaved(false)
		write(rnd.IntN(100), other)
		want := other.Checkpoint()
		root := other.Root()

		g := NewStaged(s)
		write(rnd.IntN(50), s)
		for i := range NumBuckets {
			if leaf := want.Leaf(i); leaf != base.Leaf(i) {
				if err := g.Put(i, crypto.Digest{1}, want.Piece(i)); err == nil {
					t.Fatalf("round %d: bucket %d was accepted with the wrong digest", round, i)
				}
				if err := g.Put(i, leaf, want.Piece(i)); err != nil {
					t.Fatal(err)
				}
				if string(g.Piece(i)) != string(want.Piece(i)) {
					t.Fatalf("round %d: bucket %d was staged with different contents", round, i)
				}
			}
			if rnd.IntN(1000) == 0 {
				write(1, s)
			}
			if rnd.IntN(NumBuckets/2) == 0 {
				s.Checkpoint().Release()
			}
		}
		for _, x := range []*Snapshot{base, want} { // Unlike base, want is always its store's latest snapshot.
			if !slices.Equal(x.Nodes(), Parents(s.tree.c, x.Leaves())) {
				t.Fatalf("round %d: a snapshot's nodes do not match its leaves", round)
			}
		}
		g.Install(base)
		now := s.Checkpoint()
		if got := s.Root(); got != root || now.Root() != root || s.Size() != other.Size() {
			t.Fatalf("round %d: root %s of %d bytes, want %s of %d", round, got, s.Size(), root, other.Size())
		}
		unsaved := newBitset()
		for _, i := range s.TakeUnsaved(false) {
			unsaved.add(i)
		}
		for i := range saved {
			if saved[i] != now.Leaf(i) && !unsaved.has(i) {
				t.Fatalf("round %d: bucket %d would not be saved", round, i)
			}
		}
		content := contentOf(now)
		now.Release()
		if held, want := s.Held(), fill(rnd, content).Held(); held != want {
			t.Fatalf("round %d: the store holds %+v, want %+v", round, held, want)
		}
	}
}

// contentOf returns the keys and values of a snapshot.
func contentOf(s *Snapshot) map[string]string {
	m := map[string]string{}
	for i := range NumBuckets {
		r := crypto.NewReader(s.Piece(i))
		for r.Len() > 0 {
			k := string(r.Bytes())
			m[k] = string(r.Bytes())
		}
	}
	return m
}
