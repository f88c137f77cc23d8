package driver

import "github.com/pbft-go/pbft/server/internal/consensus"

// A read whose floor is out of reach waits for a barrier instead (extensions.md section 10). The core makes the
// barriers. The executor knows when one is needed, and which reads it serves.

// barriers is what the executor knows about this replica's barriers.
type barriers struct {
	passed uint64 // passed is the number of the last barrier that was executed.
	batch  uint64 // batch is the batch that contained it.
	asked  uint64 // asked is the highest barrier that the core has been asked for since the last call of Tick.

	// doubted is the last floor that a barrier has overtaken. A correct primary would have ordered the barrier after
	// everything that it had proposed before.
	doubted uint64
}

// floorOf returns the batch from which on the state reflects every write that was answered before a read arrived.
func (b *barriers) floorOf(r *Read) uint64 {
	if r.From.Barrier == 0 || r.From.Barrier > b.passed {
		return r.From.N
	}
	return min(r.From.N, b.batch)
}

// noteBarrier records the barrier in a batch, if there is one.
func (x *Executor) noteBarrier(e *consensus.Exec) {
	if e.Barrier == 0 {
		return
	}

	b := &x.barriers
	b.passed = e.Barrier
	b.batch = e.N
	for _, r := range x.reads {
		if b.floorOf(r) < r.From.N {
			b.doubted = r.From.N
		}
	}
}

// needsBarrier reports whether a read is waiting for its floor, and a barrier could end that wait.
func (x *Executor) needsBarrier(r *Read) bool {
	return r.From.Barrier > x.barriers.passed && r.From.N > x.Engine.LastExecuted()
}

// isInVain reports whether a read would wait for a batch that has already failed to come.
func (x *Executor) isInVain(r *Read) bool {
	return x.Engine.LastExecuted() < x.barriers.doubted && x.barriers.doubted <= r.From.N
}

// askForBarrier asks the core for the barrier that a read needs, unless it has just been asked.
func (x *Executor) askForBarrier(r *Read) {
	if r.From.Barrier > x.barriers.asked {
		x.barriers.asked = r.From.Barrier
		x.Out.Input(consensus.Input{Kind: consensus.InWantBarrier, N: r.From.Barrier})
	}
}
