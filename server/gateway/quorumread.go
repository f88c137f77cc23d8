package gateway

import (
	"bytes"
	"math/bits"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/wire"
)

// So many reads may wait for other replicas, with results of so many bytes, for so long. Others are ordered.
const (
	maxQuorumReads = 8192
	maxReadResults = 64 << 20
	readTimeout    = 250 * time.Millisecond
)

// quorumReads asks all replicas for callers that talk to this one only, and waits for a quorum of equal answers
// (docs/protocol.md section 10).
type quorumReads struct {
	s *Server

	mu    sync.Mutex
	byID  map[uint64]*quorumRead
	last  uint64 // id
	bytes int    // of results
}

// quorumRead is one of them.
type quorumRead struct {
	id      uint64
	members *[]int // of the epoch in which it began
	began   time.Time
	open    uint64                       // the peers that may still answer, one bit each
	done    func(r *quorumRead, ok bool) // must not block; without ok the read has to be ordered

	epoch    uint64 // of this replica's answer
	result   []byte
	digest   crypto.Digest  // of result; zero: it has not answered yet
	vouchers []wire.Voucher // once it has answered, only those that agree with it
}

func newQuorumReads(s *Server) *quorumReads {
	// An answer to an earlier process must not be taken for a fresh one.
	return &quorumReads{s: s, byID: map[uint64]*quorumRead{}, last: rand.Uint64()}
}

// begin asks this replica and the members among those with a ticket. It keeps op.
func (q *quorumReads) begin(op []byte, nonce uint64, tickets []wire.Ticket, done func(*quorumRead, bool)) {
	r := &quorumRead{members: q.s.members.Load(), began: time.Now(), done: done}
	if !q.ask(r, op, nonce, tickets) {
		done(r, false)
		return
	}
	q.s.backend.AnswerRead(q.s.index, op, func(epoch uint64, result []byte, ok bool) {
		q.mu.Lock()
		defer q.mu.Unlock()
		switch {
		case q.byID[r.id] == nil:
		case !ok || q.bytes+len(result) > maxReadResults:
			q.end(r, false)
		default:
			q.bytes += len(result)
			r.epoch, r.result, r.digest = epoch, bytes.Clone(result), q.s.cluster.ValueDigest(result)
			q.decide(r)
		}
	})
}

// ask asks the peers, if there is room for the read.
func (q *quorumReads) ask(r *quorumRead, op []byte, nonce uint64, tickets []wire.Ticket) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.byID) >= maxQuorumReads || len(op) > message.MaxReadBytes {
		return false
	}
	q.last++
	r.id, q.byID[q.last] = q.last, r
	for _, t := range tickets {
		m := &message.Read{ID: r.id, Nonce: nonce, Op: op, Ticket: t.Ticket}
		if t.Replica != q.s.index && slices.Contains(*r.members, t.Replica) && q.s.send(t.Replica, m) {
			r.open |= 1 << t.Replica
		}
	}
	return true
}

// take counts a peer's answer.
func (q *quorumReads) take(from int, m *message.Voucher) {
	q.mu.Lock()
	defer q.mu.Unlock()
	r := q.byID[m.ID]
	if r == nil || r.open&(1<<from) == 0 {
		return
	}
	r.open &^= 1 << from
	r.vouchers = append(r.vouchers, wire.Voucher{Replica: from, Epoch: m.Epoch, Digest: m.Digest, MAC: m.MAC})
	if !r.digest.IsZero() {
		q.decide(r)
	}
}

// decide ends a read once a quorum agrees with this replica, or cannot any more.
func (q *quorumReads) decide(r *quorumRead) {
	r.vouchers = slices.DeleteFunc(r.vouchers, func(v wire.Voucher) bool { return v.Epoch != r.epoch || v.Digest != r.digest })
	switch equal, need := 1+len(r.vouchers), protocol.Quorum(len(*r.members)); {
	case r.members != q.s.members.Load(), equal+bits.OnesCount64(r.open) < need:
		q.end(r, false)
	case equal >= need:
		q.end(r, true)
	}
}

func (q *quorumReads) end(r *quorumRead, ok bool) {
	delete(q.byID, r.id)
	q.bytes -= len(r.result)
	r.done(r, ok)
}

// expire ends the reads that have waited too long.
func (q *quorumReads) expire(now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, r := range q.byID {
		if now.Sub(r.began) > readTimeout {
			q.end(r, false)
		}
	}
}
