package driver

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// floorRecorder also records when the read floor rises.
type floorRecorder struct{ *recorder }

func (r floorRecorder) ReadFrom(floor consensus.ReadFloor) {
	if floor.N > 0 {
		r.note("raise floor")
	}
}

// As soon as a Prepare has left, another replica may commit its batch early and answer the client.
func TestTheReadFloorRisesAfterTheSyncAndBeforeThePrepare(t *testing.T) {
	for _, inMemory := range []bool{false, true} {
		r := &recorder{durable: inMemory}
		l := newLoopUnder(t, floorRecorder{r}, rules.EarlyCommitSince)
		l.Step(consensus.Input{Kind: consensus.InMessage, From: 0, Msg: &message.PrePrepare{Batch: batchOf(t, 1)}})
		l.Perform()

		if !inMemory {
			if slices.Contains(r.did, "raise floor") {
				t.Error("reads have to wait for the sync")
			}
			l.Step(consensus.Input{Kind: consensus.InDurable, K: 1})
			l.Perform()
		}
		if want := []string{"persist", "raise floor", "send prepare"}; !slices.Equal(r.did, want) {
			t.Errorf("in memory %t: the calls were %q, want %q", inMemory, r.did, want)
		}
	}
}
