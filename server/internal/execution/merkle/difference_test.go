package merkle

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// pieceOf returns a piece with up to count numbered entries. version(i) selects the value of entry i; if it is
// negative, the entry is left out.
func pieceOf(version func(i int) int, count int) (piece []byte) {
	for i := range count {
		if v := version(i); v >= 0 {
			piece = crypto.AppendString(crypto.AppendString(piece, fmt.Sprintf("key%05d", i)), fmt.Sprintf("%d %s", v, text(90)))
		}
	}
	return piece
}

func TestADifferenceRebuildsThePieceAndHoldsOnlyWhatIsMissing(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	for _, count := range []int{1, 2, 15, shortPrints, shortPrints + 1, 2000} {
		for range longtest.Pick(20, 200) {
			changed := 0
			version := make([]int, count) // -1 means that the entry is absent
			for i := range version {
				version[i] = rnd.IntN(30) - 1
			}
			own := pieceOf(func(i int) int { return min(version[i], 0) }, count)
			want := pieceOf(func(i int) int {
				if version[i] <= 1 {
					return version[i]
				}
				return 0
			}, count)
			for i := range version {
				if version[i] == 1 {
					changed++
				}
			}
			p, rest := NextPrints(AppendPrints(nil, 7, own))
			if len(rest) > 0 || p.Empty() != (len(own) == 0) {
				t.Fatalf("%d entries: the fingerprints were parsed wrongly, with %d bytes left over", count, len(rest))
			}
			if p.Empty() || len(want) == 0 {
				continue
			}
			d, ok := p.Difference(7, want, 1<<20)
			if !ok {
				if 2*changed < count {
					t.Fatalf("%d of %d entries changed, but Difference declined to encode them", changed, count)
				}
				continue
			}
			got, err := Apply(own, d)
			if err != nil || !bytes.Equal(got, want) {
				t.Fatalf("%d entries: Apply gave a wrong piece of %d bytes, want %d bytes; error %v",
					count, len(got), len(want), err)
			}
			if most := 120*changed + 12*(changed+count/15+2); len(d) > most {
				t.Fatalf("%d of %d entries changed: the difference has %d bytes, want at most %d", changed, count, len(d), most)
			}
		}
	}
}

func TestADifferenceIsSentOnlyIfItIsSmaller(t *testing.T) {
	old, changed := pieceOf(func(int) int { return 0 }, 15), pieceOf(func(int) int { return 1 }, 15)
	p, _ := NextPrints(AppendPrints(nil, 7, old))
	if d, ok := p.Difference(7, changed, 1<<20); ok {
		t.Errorf("got a difference of %d bytes for a piece of %d, want none", len(d), len(changed))
	}
	if d, ok := p.Difference(7, pieceOf(func(i int) int { return i % 2 }, 15), 500); ok {
		t.Errorf("got a difference of %d bytes, want none because the limit is 500", len(d))
	}
	if p, _ := NextPrints(AppendPrints(nil, 7, pieceOf(func(int) int { return 0 }, maxPrints+1))); !p.Empty() {
		t.Error("a piece with too many entries has fingerprints")
	}
}

// FuzzApply checks that whatever a peer sends, Apply either fails or returns a piece that is no larger than its two
// inputs together.
func FuzzApply(f *testing.F) {
	own := pieceOf(func(int) int { return 0 }, 15)
	p, _ := NextPrints(AppendPrints(nil, 7, own))
	d, _ := p.Difference(7, pieceOf(func(i int) int { return i / 14 }, 15), 1<<20)
	f.Add(d)
	f.Add([]byte{0, 15, 0})
	f.Add([]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 1, 1})
	f.Fuzz(func(t *testing.T, d []byte) {
		if out, err := Apply(own, d); err == nil && len(out) > len(own)+len(d) {
			t.Errorf("Apply produced %d bytes from a piece of %d and a difference of %d", len(out), len(own), len(d))
		}
		for rest := d; len(rest) > 0; { // Also parse the same bytes as fingerprints.
			p, rest = NextPrints(rest)
			if _, ok := p.Difference(7, own, 1<<20); ok && p.Empty() {
				t.Error("got a difference for an empty list of fingerprints")
			}
		}
	})
}

func TestCountsWhoseSumWrapsAroundAreRefused(t *testing.T) {
	const half = "\x80\x80\x80\x80\x80\x80\x80\x80\x80\x01" // the varint 1<<63
	if _, err := Apply(nil, []byte(half+half+"\x00")); err == nil {
		t.Fatal("a difference skipped and kept entries of an empty piece")
	}
}
