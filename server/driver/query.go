package driver

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/message"
)

// The executor repairs damaged history with the same messages that the core uses to fetch missing batches. All
// messages from peers arrive at the event loop, so the executor tells the loop which answers it is expecting.

// Query is a FetchCommitted or FetchBody that the executor has sent. It supersedes the previous query.
type Query struct {
	To      message.ReplicaID
	Message message.Message
}

// Refill continues the repair of damaged history. Call it after Tick, if the disk has room.
func (x *Executor) Refill() {
	x.Engine.Refill(x.query)
	x.ready(nil)
}

// query sends a query on behalf of the engine.
func (x *Executor) query(to message.ReplicaID, m message.Message) {
	x.Out.Await(&Query{to, m})
	x.send(to, m)
}

// Answered handles an answer to the executor's query.
func (x *Executor) Answered(from message.ReplicaID, m message.Message) {
	x.Engine.ReceiveBatches(from, m, x.query)
	x.ready(nil)
}

// awaited describes the outstanding answers to the last query. Each answer is passed on only once, so that no peer
// can fill the executor's queue with copies. The core does not need them, since these batches have been executed.
type awaited struct {
	from        message.ReplicaID
	first, last uint64          // first and last bound the awaited Committed. last is 0 if none is awaited.
	bodies      []crypto.Digest // bodies holds the digests of the awaited bodies.
}

func (q *Query) answers() awaited {
	a := awaited{from: q.To}
	switch m := q.Message.(type) {
	case *message.FetchCommitted:
		a.first, a.last = m.From, m.To
	case *message.FetchBody:
		a.bodies = slices.Clone(m.Digests) // The message is being sent, so it must not be modified.
	}
	return a
}

func (a *awaited) any() bool { return a.last > 0 || len(a.bodies) > 0 }

// takes reports whether in is an awaited answer, and if so stops waiting for that answer.
func (a *awaited) takes(in *consensus.Input) bool {
	if in.Kind != consensus.InMessage || in.From != a.from {
		return false
	}
	switch m := in.Msg.(type) {
	case *message.Committed:
		if len(m.Entries) == 0 ||
			slices.ContainsFunc(m.Entries, func(x message.NDigest) bool { return x.N < a.first || x.N > a.last }) {
			return false
		}
		a.last = 0
		return true
	case *message.Body:
		if i := slices.Index(a.bodies, m.Batch.Digest); i >= 0 {
			a.bodies = slices.Delete(a.bodies, i, i+1)
			return true
		}
	}
	return false
}
