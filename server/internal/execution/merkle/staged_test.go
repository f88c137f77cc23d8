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
		TakeDelta(s, 0, false)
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
		for i := range saved {
			if saved[i] != now.Leaf(i) && !s.unsaved.has(i) {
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

func TestATransferHoldsUnchangedLongValuesOnlyOnce(t *testing.T) {
	keys := sameBucket[:10]
	own := New(testCluster)
	other := New(testCluster)
	for i, key := range keys {
		own.Put(key, []byte(text(1000+i)))
		other.Put(key, []byte(text(1000+i)))
	}
	other.Put(keys[0], []byte(text(2000)))
	base := own.Checkpoint()
	want := other.Checkpoint()

	staged := NewStaged(own)
	bucket := BucketOf(keys[0])
	for range 2 { // The second round drops what the first has staged.
		if err := staged.Put(bucket, want.Leaf(bucket), want.Piece(bucket)); err != nil {
			t.Fatal(err)
		}
		if held := own.Held().Values; held != len(keys)+1 {
			t.Fatalf("the store holds %d values, want its own %d and the one that differs", held, len(keys))
		}
	}

	// If a shared value were freed, these writes would reuse its memory.
	own.Delete(keys[1])
	staged.Install(base)
	for i := range keys {
		own.Put([]byte{byte(i)}, make([]byte, 1000))
	}
	if string(own.Checkpoint().Piece(bucket)) != string(want.Piece(bucket)) || own.Held().Values != 2*len(keys) {
		t.Fatalf("the installed bucket is wrong, or the store holds too much: %+v", own.Held())
	}
}

func TestAStoreThatFetchesEverythingIndexesIt(t *testing.T) {
	own := New(testCluster)
	SetOrdered(own, []string{""})
	own.Put(sameBucket[0], nil)
	other := New(testCluster)
	other.Put(sameBucket[1], []byte(text(1000)))
	want := other.Checkpoint()

	staged := NewStaged(own)
	bucket := BucketOf(sameBucket[0])
	if err := staged.Put(bucket, want.Leaf(bucket), want.Piece(bucket)); err != nil {
		t.Fatal(err)
	}
	staged.Install(own.Checkpoint())

	if got := slices.Collect(own.KeysIn(nil, nil)); len(got) != 1 || !slices.Equal(got[0], sameBucket[1]) {
		t.Fatalf("the index has %q, want only %q", got, sameBucket[1])
	}
}
