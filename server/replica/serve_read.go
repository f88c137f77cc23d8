package replica

import (
	"context"
	"slices"

	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/cputime"
	"github.com/pbft-go/pbft/server/internal/driver"
)

// This file serves reads without ordering them (extensions.md section 10). Reads bypass the event loop, which only
// publishes the read floor: the earliest state from which they may be answered.

// ReadFrom implements driver.Env.
func (e *env) ReadFrom(p consensus.ReadFloor) { e.readFrom.Store(&p) }

// readCost is the memory that a waiting read takes in addition to its operation, in bytes.
const readCost = 256

// maxReadTicks is how long a read may wait for its turn. Its client is then told to ask again.
const maxReadTicks = 200

// queueReads queues reads of one owner as a single query. It calls refuse for those that find no room or no time.
func (x *executor) queueReads(asker int, owner string, refuse func(i int), reads ...*driver.Read) {
	bytes := 0
	deadline := x.now.Load() + maxReadTicks
	for i, r := range reads {
		bytes += readCost + len(r.Op)
		if x.keyed {
			r.Owner = owner
			r.Resume = func() { x.resumeRead(asker, r, func(int) { refuse(i) }) }
		}
	}

	queued := x.askFor(asker, x.laneFor(owner, reads...), bytes, func() {
		for i, r := range reads {
			if x.keyed && x.now.Load() > deadline {
				refuse(i)
			} else {
				x.Read(r)
			}
		}
	})
	if !queued {
		for i := range reads {
			refuse(i)
		}
	}
}

// laneFor returns the name under which reads are queued. Bulk reads use their owner's background share, because the
// programs behind a proxy share an owner, and their small reads must not wait for the rests that follow bulk reads.
func (x *executor) laneFor(owner string, reads ...*driver.Read) string {
	isBulk := func(r *driver.Read) bool { return x.r.stepper.IsBulkRead(r.Op) }
	if x.r.stepper != nil && slices.ContainsFunc(reads, isBulk) {
		return bulkLane(owner)
	}
	return owner
}

func bulkLane(owner string) string {
	if owner == "" { // Reads that belong to no name share one lane, which never rests.
		return ""
	}
	return cputime.Background + owner
}

// inBulk returns a context whose queries use the lane for its caller's bulk reads.
func inBulk(ctx context.Context) context.Context {
	return api.WithCaller(ctx, bulkLane(api.CallerName(ctx)))
}

// resumeRead continues a read whose batch has just been executed. Unless its lane is heavy, the read runs before the
// next batch, which makes it likely that all replicas answer from the same state.
func (x *executor) resumeRead(asker int, r *driver.Read, refuse func(int)) {
	lane := x.laneFor(r.Owner, r)
	x.mu.Lock()
	heavy := x.queue.Heavy(asker, lane)
	x.mu.Unlock()
	if heavy {
		x.queueReads(asker, r.Owner, refuse, r)
		return
	}

	// The read runs inside another task, so the queue would not charge its owner for it.
	began := x.clock()
	x.Read(r)
	took := x.clock() - began
	x.mu.Lock()
	x.queue.Charge(asker, lane, took)
	x.mu.Unlock()
}

// AnswerReads queues reads for the executor, where they count against the owner's part of the asker's share.
func (b served) AnswerReads(asker int, owner string, ops [][]byte, answer func(int, uint64, []byte, bool)) {
	// The floor is fixed when the reads arrive. They need not reflect later writes, and could wait for ever if they
	// chased a rising floor.
	floor := b.readFrom.Load()

	if floor == nil {
		floor = new(consensus.ReadFloor) // This floor refuses every read.
	}

	reads := make([]*driver.Read, len(ops))
	for i, op := range ops {
		reads[i] = &driver.Read{From: *floor, Op: op, Answer: func(result []byte, ok bool) {
			if b.withheld() != nil {
				result = nil
				ok = false
			} else if ok {
				result = b.told(result)
			}
			answer(i, floor.Epoch, result, ok)
		}}
	}

	b.exec.queueReads(asker, owner, func(i int) { answer(i, 0, nil, false) }, reads...)
}

// AnswerQuery queues a read for a client whose name this replica has established. Unlike AnswerReads, it says which
// batch the result reflects, and it can answer as of a given batch.
func (b served) AnswerQuery(caller string, q wire.ReadQuery, answer func(wire.ReadAnswer)) {
	floor := b.readFrom.Load()
	refusal := wire.ReadAnswer{Handle: q.Handle, ID: q.ID, N: q.At, Pinned: q.Pinned, Order: true}
	if floor == nil {
		answer(refusal)
		return
	}

	read := &driver.Read{From: *floor, Op: q.Op, Caller: caller, Pinned: q.Pinned, At: q.At}
	read.Answer = func(result []byte, ok bool) {
		out := refusal
		out.Epoch = floor.Epoch
		if !out.Pinned {
			out.N = b.exec.Engine.LastExecuted()
		}

		// The result may be only the first step of a long read, in which case the client is answered after the last.
		if ok && b.stepper != nil {
			if next, all := b.stepper.ContinueRead(q.Op, nil, result); next != nil {
				b.continueRead(&longRead{caller: caller, out: out, answer: answer, began: b.exec.clock()}, next, all)
				return
			}
		}
		answer(b.withResult(out, result, ok))
	}

	refuse := func(int) {
		out := refusal
		out.Busy = true
		answer(out)
	}
	b.exec.queueReads(b.o.Index, caller, refuse, read)
}

// withResult turns a refusal into an answer, if there is a result that may be told.
func (b served) withResult(out wire.ReadAnswer, result []byte, ok bool) wire.ReadAnswer {
	switch {
	case b.withheld() != nil:
		// The refusal stands.
	case ok:
		out.Result = b.told(result)
		out.Order = false
	default:
		// If the pinned batch has been executed and there is still no result, waiting for it will not help.
		out.Unknown = out.Pinned && out.N <= b.exec.Engine.LastExecuted()
	}
	return out
}

// A stepper is an application that divides long reads into steps, as the etcd application does.
type stepper interface {
	ContinueRead(step, joined, result []byte) (next, all []byte)
	IsBulkRead(op []byte) bool
}

// maxReadSteps is how often a read is continued before its client gets the result so far. It affects answers, so it
// must be the same at all replicas.
const maxReadSteps = 512

// A longRead is a read that the replica continues on its client's behalf.
type longRead struct {
	caller string
	out    wire.ReadAnswer // out is a refusal that names the batch of the first step.
	answer func(wire.ReadAnswer)
	began  int64
	steps  int
}

// continueRead queues the next step as a bulk read of the caller, whose share thus pays for its time and memory.
// Correct replicas must give the same answer for a batch, so all steps read as of one batch, and a read that runs out
// of room or time is refused rather than cut short.
func (b served) continueRead(r *longRead, step, joined []byte) {
	take := func() {
		if b.exec.clock()-r.began > request.LongReadTime.Microseconds() {
			r.answer(r.out)
			return
		}

		result, ok := b.exec.Engine.AnswerAt(r.out.N, r.caller, step)
		next, all := b.stepper.ContinueRead(step, joined, result)
		r.steps++
		if ok && next != nil && r.steps < maxReadSteps {
			b.continueRead(r, next, all)
		} else {
			r.answer(b.withResult(r.out, all, ok))
		}
	}

	if !b.exec.askFor(b.o.Index, bulkLane(r.caller), readCost+len(step)+len(joined), take) {
		r.answer(r.out)
	}
}
