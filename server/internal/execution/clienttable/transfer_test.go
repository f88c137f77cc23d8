package clienttable

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

// TestSection9_AClientIsRebuiltFromItsOldEntryAndTheLatestOutcomes checks that a client can be rebuilt from an earlier
// state and a difference, whichever results have since become tombstones or left the window.
func TestSection9_AClientIsRebuiltFromItsOldEntryAndTheLatestOutcomes(t *testing.T) {
	type past struct {
		*Version
		n uint64
	}
	rnd, l := rand.New(rand.NewPCG(9, 9)), newLab(t, nil)
	number, pasts, shorter := [4]uint64{}, []past{}, 0
	for n := uint64(1); n <= 400; n++ {
		for range rnd.IntN(12) {
			c := rnd.IntN(len(number))
			number[c] += 1 + rnd.Uint64N(2)*rnd.Uint64N(2)*rnd.Uint64N(60)
			x := number[c] - min(number[c], rnd.Uint64N(40)) // Some requests arrive out of order.
			l.execute(fmt.Sprint("c", c), x, text(rnd.IntN(150)))
		}
		l.endBatch()
		v := l.checkpoint()
		for _, old := range pasts {
			for i, leaf := range v.Leaves(0, v.Len()) {
				d := v.Difference(i, old.n)
				if _, err := old.ParseDifference(leaf, d); err != nil {
					t.Fatalf("from batch %d to %d: %v", old.n, n, err)
				}
				if len(d) < len(v.Piece(i)) {
					shorter++
				}
			}
		}
		pasts = append(pasts, past{v, n})
		if len(pasts) > 6 {
			gone := rnd.IntN(len(pasts))
			pasts[gone].Release()
			pasts = slices.Delete(pasts, gone, gone+1)
		}
	}
	if shorter == 0 {
		t.Error("no difference was smaller than the client's whole entry")
	}
}

// Such a piece would hash as if it had the number once, but its result would be counted twice.
func TestAPieceThatRepeatsANumberIsRefused(t *testing.T) {
	l := newLab(t, nil)
	l.one("a", 1, "result")
	c := l.byName["a"]
	piece := crypto.AppendBytes(c.AppendPiece(nil), c.pages.find(0).append(nil))
	if _, err := l.DecodePiece(piece); !errors.Is(err, errClientPiece) {
		t.Errorf("got %v, want %v", err, errClientPiece)
	}
}
