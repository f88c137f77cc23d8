package gateway

import (
	"slices"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

// smallResult is the size, in bytes, up to which a pinned read gets the full result even if it asks for the digest.
// This costs little, and saves the client from waiting for one particular replica.
const smallResult = 4 << 10

// A streamRead is a read that has arrived on a stream. If its result has to wait for its turn, the result is dropped
// and the read is made again later, which the client cannot tell from a read that has arrived later.
type streamRead struct {
	t       *stream
	query   wire.ReadQuery
	caller  string
	tickets []wire.Ticket // tickets names the replicas that vouch for the result, if the query asks for that.

	// size is that of the result which has had to wait, or 0. The outbox's mutex guards it.
	size int
}

// read answers a read from a client that compares the replicas' answers itself. It blocks only to catch up before it
// denies a pinned read.
func (t *stream) read(q *wire.ReadQuery) {
	refusal := refusalOf(q)
	h := t.handles[q.Handle]
	if h == nil || t.s.port.CheckOp("op", len(q.Op)) != nil {
		t.out.addRead(refusal) // The client learns the reason when it submits the operation for ordering.
		return
	}

	// Check the right for each read, because no later execution would notice that it has been revoked.
	err := t.mayQuery(h.key.client)
	if err != nil && q.Pinned {
		// A pinned read is never ordered, so this is the client's only explanation.
		var reason pbftv1.RefusalReason
		reason, err = t.authorize(func() error { return t.mayQuery(h.key.client) })
		refusal.Denied = err != nil && reason == pbftv1.RefusalReason_REFUSAL_REASON_UNAUTHENTICATED
	}
	if err != nil || (q.Pinned && q.Vouched) {
		t.out.addRead(refusal)
		return
	}

	// The read may be answered after the stream has reused the buffer that holds the operation.
	r := &streamRead{t: t, query: *q, caller: request.NameOf(h.key.client), tickets: h.tickets}
	r.query.Op = slices.Clone(q.Op)
	if q.Vouched {
		r.caller = t.s.holderOf(t.key).name
	}
	r.ask()
}

func refusalOf(q *wire.ReadQuery) wire.ReadAnswer {
	return wire.ReadAnswer{Handle: q.Handle, ID: q.ID, Order: true, N: q.At, Pinned: q.Pinned}
}

// ask has the result computed. It does not block.
func (r *streamRead) ask() {
	if s := r.t.s; r.query.Vouched {
		s.reads.begin(r.caller, r.query.Op, r.query.ID, r.tickets, r.answerVouched)
	} else {
		s.backend.AnswerQuery(r.caller, r.query, r.answer)
	}
}

// answer sends this replica's answer, with the digest in place of the result if that is all the client needs.
func (r *streamRead) answer(a wire.ReadAnswer) {
	smallAndPinned := a.Pinned && len(a.Result) <= smallResult
	if r.query.Digest && !a.Order && !smallAndPinned {
		a.Digest = r.t.s.cluster.ValueDigest(a.Result)
		a.Result = nil
	}
	r.send(a, nil)
}

// answerVouched sends this replica's answer together with the vouchers of the others.
func (r *streamRead) answerVouched(agreed *quorumRead, ok bool) {
	if !ok {
		refusal := refusalOf(&r.query)
		refusal.Busy = agreed.busy
		r.send(refusal, nil)
		return
	}

	for i := range agreed.vouchers {
		agreed.vouchers[i].Handle = r.query.Handle
		agreed.vouchers[i].Read = r.query.ID
	}
	a := wire.ReadAnswer{Handle: r.query.Handle, ID: r.query.ID, Epoch: agreed.epoch, Result: agreed.result}
	r.send(a, agreed.vouchers)
}

// send queues an answer if it is the read's turn.
func (r *streamRead) send(a wire.ReadAnswer, vouchers []wire.Voucher) {
	out := r.t.out
	switch turn := out.takeTurn(r, len(a.Result)); turn {
	case sendNow:
		out.addRead(a, vouchers...)
	case sendLater:
	case noRoomNow, noRoomEver:
		refusal := refusalOf(&r.query)
		refusal.Busy = turn == noRoomNow
		out.addRead(refusal)
	}
}
