package driver

import (
	"slices"

	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/message"
)

// maxReads is how many reads may wait for their batch. Others have to be ordered.
const maxReads = 10_000

// Read is an operation that a client wants to be answered without ordering (docs/protocol.md section 10).
type Read struct {
	From consensus.ReadFloor // when it arrived
	Op   []byte
	// Answer is called once. The result is valid until it returns. ok is false if the operation has to
	// be ordered.
	Answer func(result []byte, ok bool)
	// WaitOnly leaves the application out, so that Answer only tells whether the batch was executed.
	WaitOnly bool

	ticks uint64 // ticks counts the calls of Tick since it arrived.
}

// Read answers a read as soon as this replica has executed the batch that it needs.
func (x *Executor) Read(r *Read) {
	switch {
	case r.From.OK && r.From.N <= x.Engine.LastExecuted():
		x.answerRead(r)
	case r.From.OK && len(x.reads) < maxReads && len(r.Op) <= message.MaxReadBytes:
		x.reads = append(x.reads, r)
	default:
		r.Answer(nil, false)
	}
}

// answerRead answers from the present state, unless that belongs to the next epoch: a later state than the
// certified one at the boundary may exist, of which this replica knows nothing yet.
func (x *Executor) answerRead(r *Read) {
	if r.WaitOnly {
		r.Answer(nil, true)
		return
	}
	if r.From.Epoch != x.Engine.Epoch() {
		r.Answer(nil, false)
		return
	}
	r.Answer(x.Engine.Answer(r.Op))
}

// answerReads answers the reads whose batch is executed.
func (x *Executor) answerReads() {
	x.reads = slices.DeleteFunc(x.reads, func(r *Read) bool {
		due := r.From.N <= x.Engine.LastExecuted()
		if due {
			x.answerRead(r)
		}
		return due
	})
}

// refuseLateReads refuses the reads that have waited for a whole tick longer than the distance
// explains: the batch may never come.
func (x *Executor) refuseLateReads() {
	x.reads = slices.DeleteFunc(x.reads, func(r *Read) bool {
		if r.ticks > r.From.Wait/StateTicks {
			r.Answer(nil, false)
			return true
		}
		r.ticks++
		return false
	})
}
