package replica

import (
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/driver"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/wire"
)

// This file serves reads without ordering them (docs/extensions.md section 10). Reads bypass the event loop, which only
// publishes the read floor: the earliest state from which they may be answered.

// ReadFrom implements driver.Env.
func (e *env) ReadFrom(p consensus.ReadFloor) { e.readFrom.Store(&p) }

// readCost is the memory that a waiting read takes in addition to its operation, in bytes.
const readCost = 256

// AnswerReads queues reads for the executor as a single query, which counts against the asking replica's share.
func (b backend) AnswerReads(asker int, ops [][]byte, answer func(i int, epoch uint64, result []byte, ok bool)) {
	from, bytes := b.readFrom.Load(), 0
	for _, op := range ops {
		bytes += readCost + len(op)
	}
	queued := from != nil && b.exec.ask(asker, bytes, func() {
		for i, op := range ops {
			b.exec.Read(&driver.Read{From: *from, Op: op, Answer: func(result []byte, ok bool) {
				if b.withheld() != nil {
					result, ok = nil, false
				}
				answer(i, from.Epoch, result, ok)
			}})
		}
	})
	for i := 0; !queued && i < len(ops); i++ {
		answer(i, 0, nil, false)
	}
}

// AnswerQuery queues a read for a client whose name this replica has established. Unlike AnswerReads, it says which
// batch the result reflects, and it can answer as of a given batch.
func (b backend) AnswerQuery(caller string, q wire.ReadQuery, answer func(wire.ReadAnswer)) {
	from := b.readFrom.Load()
	refusal := wire.ReadAnswer{Handle: q.Handle, ID: q.ID, N: q.At, Pinned: q.Pinned, Order: true}
	if from == nil {
		answer(refusal)
		return
	}
	read := &driver.Read{From: *from, Op: q.Op, Caller: caller, Pinned: q.Pinned, At: q.At}
	read.Answer = func(result []byte, ok bool) {
		out, last := refusal, b.exec.Engine.LastExecuted()
		out.Epoch = from.Epoch
		if !out.Pinned {
			out.N = last
		}
		switch {
		case b.withheld() != nil:
		case ok:
			out.Result, out.Order = result, false
		default:
			out.Unknown = out.Pinned && out.N <= last
		}
		answer(out)
	}
	if !b.exec.ask(b.o.Index, readCost+len(q.Op), func() { b.exec.Read(read) }) {
		answer(refusal)
	}
}

// ReadAt implements statemachine.PastReader. It refuses the read if the application is not a PastReader.
func (a application) ReadAt(n uint64, op []byte, st statemachine.View, b []byte) (result []byte, ok bool) {
	if r, readsPast := a.StateMachine.(statemachine.PastReader); readsPast {
		return r.ReadAt(n, op, st, b)
	}
	return b, false
}
