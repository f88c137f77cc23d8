package merkle

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// bucketWith returns the wire format of a bucket with the given content.
func bucketWith(content contents) (b []byte) {
	for _, k := range slices.Sorted(maps.Keys(content)) {
		b = crypto.AppendString(crypto.AppendString(b, k), content[k])
	}
	return b
}

// A single bucket grows, splits and shrinks, and sometimes has a long value, so that its versions mix patches and
// copies in every order. The oldest snapshot is held long enough for versions to be merged.
func TestPatchesAndCopiesRestoreEverySnapshot(t *testing.T) {
	type held struct {
		*Snapshot
		piece []byte
	}
	at, patched, copied := BucketOf(sameBucket[0]), 0, 0
	for seed := range longtest.Pick[uint64](4, 40) {
		rnd := rand.New(rand.NewPCG(seed, 7))
		s, content := New(testCluster), contents{}
		write := func(round int) {
			k := sameBucket[rnd.IntN(len(sameBucket))]
			v := bytes.Repeat([]byte{byte(rnd.IntN(256))}, rnd.IntN(MaxInline+1))
			if rnd.IntN(40) == 0 {
				k, v = sameBucket[0], append(v, text(MaxInline*rnd.IntN(3)/2)...)
			}
			if rnd.IntN(10) < 1+8*(round/100%2) {
				s.Delete(k)
				delete(content, string(k))
			} else {
				s.Put(k, v)
				content[string(k)] = string(v)
			}
		}
		var list []held
		for round := range 400 {
			list = append(list, held{s.Checkpoint(), bucketWith(content)})
			for range rnd.IntN(2 + rnd.IntN(2)*2*maxPatches) {
				write(round)
			}
			if c := list[len(list)-1].copied(at); c != nil && c.isCopy() {
				copied++
			} else if c != nil {
				patched++
			}
			s.Digest(rnd.IntN(2))
			for _, h := range list {
				leaf, err := PieceDigest(testCluster, at, h.piece)
				if err != nil || !bytes.Equal(h.Piece(at), h.piece) || h.Leaf(at) != leaf {
					t.Fatalf("seed %d, round %d: a snapshot has changed (%v)", seed, round, err)
				}
			}
			if len(list) > 3 {
				gone := max(rnd.IntN(len(list)-1), min(round%30, 1))
				list[gone].Release()
				list = slices.Delete(list, gone, gone+1)
			}
		}
		NewStaged(s).Install(list[0].Snapshot)
		if !bytes.Equal(s.Checkpoint().Piece(at), list[0].piece) {
			t.Fatalf("seed %d: the store did not go back to its oldest snapshot", seed)
		}
	}
	if patched < 100 || copied < 100 {
		t.Errorf("%d versions had patches and %d a copy; the test needs many of both", patched, copied)
	}
}

func TestAVersionKeepsAboutWhatWasReplaced(t *testing.T) {
	s := New(testCluster)
	for _, k := range sameBucket {
		s.Put(k, []byte(text(100)))
	}
	v := s.Checkpoint().version
	s.Put(sameBucket[0], nil)
	if kept := len(v.segments[0]); kept != EntryOverhead+len(sameBucket[0])+100 {
		t.Errorf("one write to a bucket of %d bytes preserves %d bytes, want just the old entry", s.Size(), kept)
	}
	for i := range 1000 {
		s.Put(sameBucket[0], fmt.Append(nil, i, text(200)))
	}
	if kept := len(v.segments[0]) + patchOverhead*len(v.patches); kept > s.Size()*3/2 {
		t.Errorf("many writes to a bucket of %d bytes preserve %d bytes, want at most 1.5 times its size", s.Size(), kept)
	}
}

func TestAShrinkingBucketReleasesMemory(t *testing.T) {
	s := New(testCluster)
	for _, size := range []int{40, 0} {
		for _, k := range sameBucket {
			s.Put(k, []byte(text(size)))
		}
	}
	if b := s.buckets[BucketOf(sameBucket[0])].data; len(b) == 0 || cap(b) > 2*(len(b)+maxSlack+1) {
		t.Errorf("%d bytes of entries occupy %d bytes, want at most about twice their size", len(b), cap(b))
	}
}
