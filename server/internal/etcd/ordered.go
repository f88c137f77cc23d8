package etcd

import (
	"github.com/pbft-go/pbft/internal/etcd/op"
	protocol "github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A readBudget limits the work of a batch's ordered reads, as admit does for its operations. The two are separate,
// because a batch that has only reads is not applied.
type readBudget struct {
	total  int
	byName map[string]int
}

func (b *readBudget) allows(name string) bool {
	return b.total < batchWork || (b.total < maxBatchWork && b.byName[name] < nameWork)
}

func (b *readBudget) spend(name string, work int) {
	b.total += work
	b.byName[name] += work
}

// AnswerRead implements orderedread.Answerer. It gives the same answers as Read, and also explains a malformed read.
func (a *App) AnswerRead(reads *statemachine.Batch, i int, st statemachine.View, b []byte) ([]byte, protocol.Verdict) {
	defer a.release()
	if i == 0 {
		a.readBudget = readBudget{byName: make(map[string]int)}
	}

	read := reads.Ops[i]
	if !a.readBudget.allows(read.Caller()) {
		return b, protocol.Again
	}

	a.work = visitCost + len(read.Data)/bytesPerUnit
	result, verdict := a.answerOrdered(read.Data, st)
	answer := result.Append(b)
	a.readBudget.spend(read.Caller(), a.work+(len(answer)-len(b))/bytesPerUnit)
	return answer, verdict
}

// answerOrdered answers a read, and adds its cost to a.work. The rules are those of version 3, or later ones.
func (a *App) answerOrdered(data []byte, st statemachine.View) (op.Result, protocol.Verdict) {
	if len(data) == 0 {
		return op.Result{Revision: a.meta.revision}, protocol.Answered
	}

	o := &a.op
	if err := o.Decode(data); err != op.OK {
		a.work += min(len(data), op.MaxTxnEntries+op.MaxExtendedEntries) // The decoder may have allocated this many.
		return op.Result{Kind: op.KindOf(data), Error: err, Revision: a.meta.revision}, protocol.Answered
	}

	entries, depth := o.Request.Size()
	a.work += entries * (getCost + depth)

	switch {
	case o.LooksUpLeases():
		return a.lookUp(o, a.snapshot(st), true), protocol.Answered
	case !o.ReadOnly():
		return op.Result{}, protocol.Writes
	}

	rd := a.newReader(st, a.snapshot(st))
	result := rd.answer(o)
	a.work += rd.work
	return result, protocol.Answered
}

// Writes implements orderedread.Answerer.
func (*App) Writes(data []byte, _ statemachine.View, _ int64) bool {
	var o op.Op
	return o.Decode(data) == op.OK && !o.ReadOnly() && !o.LooksUpLeases()
}
