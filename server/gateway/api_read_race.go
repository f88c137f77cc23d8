package gateway

import (
	"context"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// racesWithWrites reports whether correct signers may disagree on a question because they answer it at different times.
func racesWithWrites(q *message.FetchSignature) bool {
	return pbftv1.Subject(q.Subject) == pbftv1.Subject_SUBJECT_READ || asksForNow(q)
}

// steadyBatches is how many batches must have been executed during a race before the signers wait for further ones.
// After a single write, they would wait in vain.
const steadyBatches = 2

// A readRace follows the attempts to have a read signed. A race with a single write ends by itself, because the
// signatures of those who were ahead still count once the others have caught up. If every batch changes the result,
// however, the signers rarely agree by chance. They are then asked to wait for a batch that is still to come, so that
// all answer from the same state.
type readRace struct {
	lost  uint64 // lost counts the attempts in which the signers have disagreed.
	first uint64 // first is the batch that this replica's answer reflected when they first did.
	aimed uint64 // aimed is the last executed batch at the time when the previous attempt was aimed, or 0.
}

// next records an attempt, and returns the batch just before which the next one should be answered, or 0 for at once.
func (r *readRace) next(ctx context.Context, b Backend, raced bool, d *Draft) uint64 {
	if !raced {
		return 0
	}

	r.lost++
	if r.lost == 1 {
		r.first = d.N
	}

	// The draft may be old by now, because the attempt may have waited for a silent replica.
	_, _, executed, err := b.ClientInfo(ctx, "")
	if err != nil || executed < r.first+steadyBatches {
		return 0
	}

	// The signers keep the floors of the first attempt, so the batch must only be one that none has passed when the
	// question arrives. The caller waits for each batch of the lead, so it begins with what one round trip has brought.
	// Batches come in bursts, so it then grows with what the last attempt has brought.
	lead := r.lost * (executed - max(r.first, r.aimed))
	r.aimed = executed
	return executed + lead + 1
}
