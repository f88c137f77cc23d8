package replica

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

func TestOnlyAFurtherAttemptAtTheSameReadKeepsItsFloor(t *testing.T) {
	nonce := [16]byte{1}
	second := message.FetchSignature{ID: 8, Nonce: nonce}
	old := consensus.ReadFloor{Epoch: 1, N: 10, OK: true}
	now := consensus.ReadFloor{Epoch: 1, N: 20, OK: true}

	for name, c := range map[string]struct {
		asker       int
		next        message.FetchSignature
		first, then consensus.ReadFloor
		keeps       bool
	}{
		"the next attempt": {next: second, first: old, then: now, keeps: true},
		"another nonce":    {next: message.FetchSignature{ID: 8}, first: old, then: now},
		"a reused nonce":   {next: message.FetchSignature{ID: 8 + notedFloorsPerAsker, Nonce: nonce}, first: old, then: now},
		"another asker":    {asker: 1, next: second, first: old, then: now},
		"a new epoch":      {next: second, first: old, then: consensus.ReadFloor{Epoch: 2, N: 20, OK: true}},
		"a refusal then":   {next: second, first: consensus.ReadFloor{Epoch: 1}, then: now},
		"a refusal now":    {next: second, first: old, then: consensus.ReadFloor{Epoch: 1}},
	} {
		var floors notedFloors
		floors.floorFor(0, &message.FetchSignature{ID: 7, Nonce: nonce}, c.first)

		want := c.then
		if c.keeps {
			want = c.first
		}
		for range 3 {
			if got := floors.floorFor(c.asker, &c.next, c.then); got != want {
				t.Errorf("%s: a read is answered from the floor %+v, want %+v", name, got, want)
			}
			c.next.ID++
		}
	}
}
