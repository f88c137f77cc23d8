package sim

import (
	"math/rand/v2"

	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
	"github.com/pbft-go/pbft/server/statemachine/log"
)

// In some runs, the clients send a part of their operations as ordered reads, whether or not those would write. The
// model never applies them, so any effect of one shows in the results that follow (I3).

// orderedStream is the random stream that chooses the ordered reads.
const orderedStream = 421

// These are the coverage counts for ordered reads.
const (
	readsOrdered  = "ordered reads"
	writesRefused = "writes refused as reads"
)

// drawOrderedReads lets half of the runs whose rules allow it order reads. Races and strains need their writes.
func drawOrderedReads(p *Plan) {
	chosen := rand.New(rand.NewPCG(p.Seed, orderedStream)).IntN(2) == 0
	ordinary := p.Race.Kind == NoRace && p.Strain == NoStrain
	p.Limits.OrderedReads = chosen && ordinary && p.rulesVersion() >= rules.OrderedReadsSince
}

// sendsAsRead decides whether a client's request is ordered as a read.
func (c *client) sendsAsRead(number uint64) bool {
	p := c.w.plan
	return p.Limits.OrderedReads && rand.New(rand.NewPCG(p.Seed, orderedStream+number<<16)).IntN(4) == 0
}

func (r *operation) request() request.Request {
	req := newRequest(r.number, r.op)
	req.Key = r.key
	if r.read {
		req.Kind = request.KindRead
	}
	return req
}

// strictKV and strictLog are the built-in applications as a replica hosts them.
type (
	strictKV  struct{ *kv.WithPast }
	strictLog struct{ log.Log }
)

func (strictKV) StrictReadsSince() uint64  { return 0 }
func (strictLog) StrictReadsSince() uint64 { return 0 }

// An orderedRead is a read in the batch that the model is executing.
type orderedRead struct {
	op      []byte
	outcome *outcome
}

// answerRead answers a read at the end of its batch. It uses Apply, so that the model does not depend on Read.
func (h *history) answerRead(r orderedRead) {
	r.outcome.position |= 1<<20 - 1

	if _, isLog := h.app.(strictLog); isLog || kvop.IsWrite(r.op) {
		r.outcome.value = request.AppendReadResult(nil, nil, request.Writes)
		return
	}

	h.results.Reset()
	kv.New().Apply(&statemachine.Batch{Ops: []statemachine.Op{{Data: r.op}}}, h.state, &h.results)
	r.outcome.value = request.AppendReadResult(nil, h.results.Get(0), request.Answered)
}

// countOrderedRead records the coverage of an outcome that a client has accepted.
func (k *checker) countOrderedRead(r *operation, o *outcome) {
	if !r.read {
		return
	}

	if _, verdict := request.ParseReadResult(o.value); verdict == request.Writes {
		k.w.cover.add(writesRefused)
	} else {
		k.w.cover.add(readsOrdered)
	}
}
