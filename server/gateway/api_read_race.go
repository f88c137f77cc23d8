package gateway

import (
	"context"

	"github.com/pbft-go/pbft/internal/replica/backend"
)

// steadyBatches is how many batches must have been executed during a race before the signers wait for further ones.
// After a single write, they would wait in vain.
const steadyBatches = 2

// A readRace follows the attempts to have a read signed. If every batch changes the result, the signers rarely agree
// by chance. They are then asked to wait for a batch that is still to come, so that all answer from the same state.
type readRace struct {
	lost  bool   // lost is set once the signers have disagreed.
	first uint64 // first is the batch that this replica's answer reflected when they first did.
}

// next records an attempt, and returns the batch just before which the next one should be answered, or 0 for at once.
func (r *readRace) next(ctx context.Context, b Backend, raced bool, d *backend.Draft) uint64 {
	if !raced {
		return 0
	}
	if !r.lost {
		*r = readRace{lost: true, first: d.N}
	}

	// The draft may be old by now, because the attempt may have waited for a silent replica.
	_, _, executed, err := b.ClientInfo(ctx, "")
	if err != nil || executed < r.first+steadyBatches {
		return 0
	}

	// The batch must lie beyond every signer's floor when the question arrives. Batches come in bursts, so a single
	// attempt says little about how far that is. Going by the whole race also triples a lead that was too short.
	lead := 2 * (executed - r.first)
	return executed + lead + 1
}
