package gateway

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/wire"
)

// firstRecall is the shortest pause before a peer that has not reached this replica's view is asked again.
const firstRecall = 5 * time.Millisecond

// rollCalls collects the other replicas' vouchers for their epoch and view, so that a client can move its one stream to
// a new primary without opening a stream to each of them (extensions.md 4.10).
//
// A stream gets one roll call, which ends with the stream at the latest. The limit on streams therefore bounds the roll
// calls too, and they need no timeout.
type rollCalls struct {
	s *Server

	mu   sync.Mutex
	byID map[uint64]*rollCall
}

// A rollCall is one client's question, which is waiting for a quorum.
type rollCall struct {
	wire.RollCall

	out         *outbox
	began       time.Time
	epoch, view uint64     // epoch and view are this replica's when the roll call began.
	open        quorum.Set // open holds the peers that have been asked, and have not answered.
	missing     int        // missing is the number of answers that the client still needs.
}

// callRoll begins the stream's roll call. It ignores any further one, and those of strangers.
func (t *stream) callRoll(in *wire.RollCall) {
	if t.rollCall == 0 && !t.stranger {
		t.rollCall = t.s.rollCalls.begin(t.out, in)
	}
}

// begin asks the members for which the client has a ticket, and returns the id of the roll call, which is not 0.
func (r *rollCalls) begin(out *outbox, in *wire.RollCall) (id uint64) {
	id = rand.Uint64() | 1 // An answer meant for an earlier process must not be mistaken for a fresh one.
	info := r.s.backend.Info()
	call := &rollCall{
		RollCall: wire.RollCall{Nonce: in.Nonce, Tickets: r.s.ofMembers(in.Tickets)},
		out:      out, began: time.Now(), epoch: info.Epoch, view: info.View,
		missing: protocol.Quorum(len(*r.s.members.Load())) - 1,
	}

	r.mu.Lock()
	r.byID[id] = call
	r.mu.Unlock()

	for _, t := range call.Tickets {
		r.ask(id, t.Replica)
	}
	return id
}

// ask sends a roll call to one of its peers, unless it has ended.
func (r *rollCalls) ask(id uint64, peer int) {
	r.mu.Lock()
	defer r.mu.Unlock()

	call := r.byID[id]
	if call == nil {
		return
	}

	i := slices.IndexFunc(call.Tickets, func(t wire.Ticket) bool { return t.Replica == peer })
	call.open = call.open.With(peer)
	r.s.send(peer, &message.Read{ID: id, Nonce: call.Nonce, Ticket: call.Tickets[i].Ticket, RollCall: true})
}

// take queues a peer's answer for the client, and reports whether it belongs to a roll call. The client is woken only
// once, when the answers make a quorum with this replica.
func (r *rollCalls) take(from int, m *message.Voucher) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	// Only the first answer of a peer that was asked counts, or a faulty one could end the roll call by itself.
	call := r.byID[m.ID]
	if call == nil || !call.open.Has(from) {
		return call != nil
	}

	call.open = call.open.Without(from)

	// The backups enter a view shortly after its primary. The pauses double, so one that never does costs little.
	if m.Epoch == call.epoch && m.View < call.view {
		id := m.ID
		time.AfterFunc(max(time.Since(call.began), firstRecall), func() { r.ask(id, from) })
		return true
	}

	call.missing--
	call.out.queueVoucher(wire.Voucher{Replica: from, Read: call.Nonce, Epoch: m.Epoch, View: m.View, MAC: m.MAC})

	if call.missing == 0 {
		delete(r.byID, m.ID)
		call.out.wake.Ring()
	}
	return true
}

// end forgets a roll call, unless it has ended already.
func (r *rollCalls) end(id uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.byID, id)
}

// answerRoll vouches for this replica's epoch and view. They are those with which it would greet the client.
func (v *vouching) answerRoll(peer int, m *message.Read) {
	info := v.s.backend.Info()
	key := v.issuer.Key(m.Ticket)
	mac := key.RollCall(info.Epoch, info.View, m.Nonce)
	v.s.send(peer, &message.Voucher{ID: m.ID, Epoch: info.Epoch, View: info.View, MAC: mac})
}
