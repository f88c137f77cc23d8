package replica

import (
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/driver"
)

// This file serves reads without ordering them (docs/protocol.md section 10). Reads bypass the event loop, which only
// publishes the earliest state from which they may be answered.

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
