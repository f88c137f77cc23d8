package driver

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/cputime"
)

// maxReads is the number of reads that may be waiting for their batch. Any further reads are refused, and have to be
// ordered like writes.
const maxReads = 10_000

// extraIntervals is how many more calls of Tick a read may wait for if its wait is likely to end.
const extraIntervals = 20

// Read is an operation that a client wants answered without ordering (extensions.md section 10).
type Read struct {
	From consensus.ReadFloor // From is the read floor at the time when the read arrived.
	Op   []byte
	// Caller is the name of the client that is reading, or "" if this replica has not established who that is.
	Caller string
	// Pinned asks for the result as of the end of batch At. Such a result never changes, so the floor does not apply.
	Pinned bool
	// At is a batch that must have been executed. Unless Pinned is set, that is in addition to the floor.
	At uint64
	// Answer is called exactly once. The result is valid only during the call. If ok is false, the read was refused, and
	// the operation has to be ordered instead.
	Answer func(result []byte, ok bool)
	// WaitOnly skips the application, so that Answer only reports whether the floor was reached.
	WaitOnly bool
	// Owner is the name whose share of the waiting reads this one uses. Unlike Caller, it may be a peer's mere claim.
	Owner string
	// Resume, if not nil, is called when a read has waited for its batch, and must pass it to Executor.Read again or
	// refuse it. This lets the host schedule such reads, which would otherwise all run at once.
	Resume func()

	ticks uint64 // ticks counts the calls of Tick since the read arrived.
}

// Read answers a read as soon as this replica has executed the batch that it needs.
func (x *Executor) Read(r *Read) {
	// A pinned read waits for its own batch in place of the floor.
	if r.Pinned {
		r.From.N = 0
		r.From.OK = true
	}

	switch {
	case r.From.OK && x.isReady(r):
		x.answerRead(r)
	case r.From.OK && cputime.Fits(x.parked[r.Owner], len(x.reads), maxReads) && len(r.Op) <= message.MaxReadBytes:
		// A waiting read holds memory, so only small ones may wait, and no single name can take all the places.
		if x.parked == nil {
			x.parked = map[string]int{}
		}
		x.parked[r.Owner]++
		x.reads = append(x.reads, r)

		if x.needsBarrier(r) && x.isInVain(r) {
			x.askForBarrier(r)
		}
	default:
		r.Answer(nil, false)
	}
}

// isReady reports whether the state is recent enough for a read.
func (x *Executor) isReady(r *Read) bool {
	return max(x.barriers.floorOf(r), r.At) <= x.Engine.LastExecuted()
}

// answerRead answers from the current state, unless the engine is in a different epoch than the read's floor. The
// next epoch may already have moved past the state at the boundary without this replica knowing.
func (x *Executor) answerRead(r *Read) {
	if r.WaitOnly {
		r.Answer(nil, true)
		return
	}

	// The result as of a given batch never changes, so it does not matter which epoch has begun since.
	if r.Pinned {
		r.Answer(x.Engine.AnswerAt(r.At, r.Caller, r.Op))
		return
	}

	if r.From.Epoch != x.Engine.Epoch() {
		r.Answer(nil, false)
		return
	}
	r.Answer(x.Engine.AnswerFor(r.Caller, r.Op))
}

// answerReads answers the waiting reads whose batch has been executed.
func (x *Executor) answerReads() {
	x.idle = 0
	x.removeReads(func(r *Read) bool {
		if !x.isReady(r) {
			return false
		}

		if r.Resume != nil {
			r.Resume()
		} else {
			x.answerRead(r)
		}
		return true
	})
}

// refuseLateReads refuses the reads that have waited too long, since their batch may never come. A read may wait for
// one full interval between calls of Tick, plus an allowance for the distance to the other replicas.
func (x *Executor) refuseLateReads() {
	x.barriers.asked = 0 // The core drops its barrier with an epoch or a state, so it is asked again.
	x.removeReads(func(r *Read) bool {
		usual := r.From.Wait / StateTicks
		limit := usual

		// Whoever names a future batch can only guess how soon it will come. As long as batches keep coming, it will.
		if !r.Pinned && r.At > x.Engine.LastExecuted() && x.idle <= usual {
			limit = usual + extraIntervals
		}

		// A barrier is only for a read that would otherwise be refused, so a healthy cluster needs none.
		if r.ticks > usual && x.needsBarrier(r) {
			x.askForBarrier(r)
			limit = usual + extraIntervals
		}

		if r.ticks > limit {
			r.Answer(nil, false)
			return true
		}
		r.ticks++
		return false
	})
	x.idle++
}

// removeReads removes the waiting reads for which done returns true.
func (x *Executor) removeReads(done func(*Read) bool) {
	x.reads = slices.DeleteFunc(x.reads, done)

	clear(x.parked)
	for _, r := range x.reads {
		x.parked[r.Owner]++
	}
}
