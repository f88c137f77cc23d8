package gateway

import (
	"bytes"
	"math"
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

// So many reads may wait for other replicas, with results of so many bytes. Others are ordered.
const (
	maxQuorumReads = 8192
	maxReadResults = 64 << 20
)

// A read waits for readTimeout plus readTrips round trips to the nearest quorum. While that round
// trip is unknown, it waits for maxReadTimeout.
const (
	readTimeout    = 250 * time.Millisecond
	readTrips      = 4
	maxReadTimeout = 5 * time.Second
)

// A read asks the peers that answered first the last time. It asks the others too if these differ or are late.
const (
	// readHedge is the interval at which late reads are looked for, and how much longer than the
	// distance explains a read may take before it counts as late.
	readHedge = 25 * time.Millisecond
	// One of so many reads asks all peers, to find the fastest. It is random, so that no liar can be fast only then.
	readsPerProbe = 64
)

// quorumReads asks other replicas for callers that talk to this one only, and waits for a quorum of equal answers
// (docs/protocol.md section 10). Sets of peers have a bit for each.
type quorumReads struct {
	s     *Server
	probe func() bool   // see readsPerProbe
	began chan struct{} // wakes watch

	mu      sync.Mutex
	byID    map[uint64]*quorumRead
	last    uint64 // id
	bytes   int    // of results
	fastest uint64 // the peers of the last quorum for which all were asked

	// roundTrip is how long enough peers take to answer, if measured is set.
	roundTrip time.Duration
	measured  bool
}

// quorumRead is one of them.
type quorumRead struct {
	query   message.Read // without a ticket
	tickets []wire.Ticket
	members *[]int // of the epoch in which it began
	began   time.Time
	asked   uint64                       // peers
	open    uint64                       // those of them that may still answer
	answers int                          // of peers, whether they agree or not
	probes  bool                         // all peers were asked from the start
	done    func(r *quorumRead, ok bool) // must not block; without ok the read has to be ordered

	epoch    uint64 // of this replica's answer
	result   []byte
	digest   crypto.Digest  // of result; zero: it has not answered yet
	vouchers []wire.Voucher // once it has answered, only those that agree with it
}

const allPeers = math.MaxUint64

func newQuorumReads(s *Server) *quorumReads {
	return &quorumReads{
		s: s, byID: map[uint64]*quorumRead{}, began: make(chan struct{}, 1),
		probe: func() bool { return rand.N(readsPerProbe) == 0 },
		last:  rand.Uint64(), // an answer to an earlier process must not be taken for a fresh one
	}
}

// begin asks this replica and members with a ticket. It keeps op and tickets.
func (q *quorumReads) begin(op []byte, nonce uint64, tickets []wire.Ticket, done func(*quorumRead, bool)) {
	r := &quorumRead{query: message.Read{Nonce: nonce, Op: op}, tickets: tickets, members: q.s.members.Load(), began: time.Now(), done: done}
	r.vouchers = make([]wire.Voucher, 0, r.needs())
	if !q.admit(r) {
		done(r, false)
		return
	}
	q.s.backend.AnswerReads(q.s.index, [][]byte{op}, func(_ int, epoch uint64, result []byte, ok bool) {
		q.mu.Lock()
		defer q.mu.Unlock()
		switch {
		case q.byID[r.query.ID] == nil:
		case !ok || q.bytes+len(result) > maxReadResults:
			q.end(r, false)
		default:
			q.bytes += len(result)
			r.epoch, r.result, r.digest = epoch, bytes.Clone(result), q.s.cluster.ValueDigest(result)
			q.decide(r)
		}
	})
}

// needs returns how many peers must agree with this replica.
func (r *quorumRead) needs() int { return protocol.Quorum(len(*r.members)) - 1 }

// possible reports whether the peers that were asked can still be enough.
func (r *quorumRead) possible() bool { return len(r.vouchers)+bits.OnesCount64(r.open) >= r.needs() }

// admit asks the first peers, if there is room for the read.
func (q *quorumReads) admit(r *quorumRead) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.byID) >= maxQuorumReads || len(r.query.Op) > message.MaxReadBytes {
		return false
	}
	q.last++
	r.query.ID, q.byID[q.last] = q.last, r
	if q.ask(r, q.fastest); !r.possible() || !q.measured || q.probe() {
		q.ask(r, allPeers)
		r.probes = true
	}
	select {
	case q.began <- struct{}{}:
	default:
	}
	return true
}

// ask asks those of the peers that were not asked yet.
func (q *quorumReads) ask(r *quorumRead, peers uint64) {
	for _, t := range r.tickets {
		if (peers&^r.asked)&(1<<t.Replica) == 0 || t.Replica == q.s.index || !slices.Contains(*r.members, t.Replica) {
			continue
		}
		m := r.query
		if m.Ticket = t.Ticket; q.s.send(t.Replica, &m) {
			r.open |= 1 << t.Replica
		}
	}
	r.asked |= peers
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
	r.answers++
	if r.answers == r.needs() {
		q.measure(r)
	}
	r.vouchers = append(r.vouchers, wire.Voucher{Replica: from, Epoch: m.Epoch, Digest: m.Digest, MAC: m.MAC})
	if !r.digest.IsZero() {
		q.decide(r)
	}
}

// measure learns the round trip from a read that enough peers have just answered. Only a read that
// asked all of them can raise it: otherwise one slow peer could put off the hedge further each time.
func (q *quorumReads) measure(r *quorumRead) {
	switch took := time.Since(r.began); {
	case !q.measured, took < q.roundTrip:
		q.roundTrip, q.measured = took, true
	case r.probes:
		q.roundTrip = (q.roundTrip + took) / 2
	}
}

// decide ends a read once a quorum agrees with this replica, or cannot any more.
func (q *quorumReads) decide(r *quorumRead) {
	r.vouchers = slices.DeleteFunc(r.vouchers, func(v wire.Voucher) bool { return v.Epoch != r.epoch || v.Digest != r.digest })
	if !r.possible() {
		q.ask(r, allPeers)
	}
	switch {
	case r.members != q.s.members.Load(), !r.possible():
		q.end(r, false)
	case len(r.vouchers) >= r.needs():
		q.end(r, true)
	}
}

func (q *quorumReads) end(r *quorumRead, ok bool) {
	if ok && r.asked == allPeers {
		q.fastest = 0
		for _, v := range r.vouchers[:r.needs()] {
			q.fastest |= 1 << v.Replica
		}
	}
	delete(q.byID, r.query.ID)
	q.bytes -= len(r.result)
	r.done(r, ok)
}

// watch looks for late reads while there are any, until the server stops.
func (q *quorumReads) watch() {
	for {
		select {
		case <-q.began:
		case <-q.s.stopping:
			return
		}
		for waiting := true; waiting; {
			select {
			case now := <-time.After(readHedge):
				waiting = q.expire(now)
			case <-q.s.stopping:
				return
			}
		}
	}
}

// expire asks all peers for the reads that are late, and ends those that have waited too long. It reports
// whether any are left.
func (q *quorumReads) expire(now time.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	timeout := maxReadTimeout
	if q.measured {
		timeout = min(timeout, readTimeout+readTrips*q.roundTrip)
	}
	for _, r := range q.byID {
		switch age := now.Sub(r.began); {
		case age > timeout:
			if r.answers < r.needs() {
				q.measured = false // the peers may be further away than they were
			}
			q.end(r, false)
		case age >= readHedge+q.roundTrip*3/2:
			q.ask(r, allPeers)
		}
	}
	return len(q.byID) > 0
}
