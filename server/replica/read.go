package replica

import (
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/driver"
)

// Reads without ordering (docs/protocol.md section 10). They do not pass the event loop, which only says from
// which state they may be answered.

// ReadFrom implements driver.Env.
func (e *env) ReadFrom(p consensus.ReadFloor) { e.readFrom.Store(&p) }

// AnswerRead queues a read for the executor, in the share of the replica that asks.
func (b backend) AnswerRead(asker int, op []byte, answer func(epoch uint64, result []byte, ok bool)) {
	from := b.readFrom.Load()
	if from == nil {
		answer(0, nil, false)
		return
	}
	read := &driver.Read{From: *from, Op: op, Answer: func(result []byte, ok bool) { answer(from.Epoch, result, ok) }}
	if !b.exec.ask(asker, len(op), func() { b.exec.Read(read) }) {
		read.Answer(nil, false)
	}
}
