package signedanswer

import (
	"reflect"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/history/feed"
)

// A liar and one replica with a new disk must not be able to hide the changes that the others have.
func TestOnlyAQuorumProvesAGapInTheWritesOfAKey(t *testing.T) {
	anchor := epochproof.Anchor{Voters: []int{0, 1, 2, 3}, Keys: []crypto.PublicKey{{0}, {1}, {2}, {3}}}
	for gap, want := range map[bool]int{false: 2, true: 3} {
		page := feed.Page{From: feed.First, Next: feed.Position{Batch: 5}, Gap: gap}
		a := &pbftv1.Answer{Subject: pbftv1.Subject_SUBJECT_WRITES, Result: EncodeStamped(page)}
		if got := Needed(anchor, a); got != want {
			t.Errorf("a page whose Gap is %t needs %d signatures, want %d", gap, got, want)
		}
	}
}

func FuzzWritesQuery(f *testing.F) {
	for _, op := range []string{"1.0 5 a key", "3.1@" + strings.Repeat("1", 32) + " 0 ", "1.0 k", "1.0 -1 k", "x 1 k"} {
		f.Add([]byte(op))
	}
	f.Fuzz(func(t *testing.T, op []byte) {
		q, err := ParseWritesQuery(op)
		if err != nil {
			return
		}
		if !q.From.Stamped() { // A stamp without an era says nothing, and is not written.
			q.From.Stamp = feed.Stamp{}
		}
		if again, err := ParseWritesQuery(q.Op()); err != nil || !reflect.DeepEqual(again, q) {
			t.Errorf("%+v has become %+v: %v", q, again, err)
		}
	})
}
