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
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/cputime"
)

// These constants bound the number of reads that are waiting for other replicas, and the total size of their results in
// bytes. Further reads fail as busy.
const (
	maxQuorumReads = 8192
	maxReadResults = 64 << 20
)

// A read times out after readTimeout plus readTrips round trips to the nearest quorum. While the round-trip time is
// unknown, it times out after maxReadTimeout.
const (
	readTimeout    = 250 * time.Millisecond
	readTrips      = 4
	maxReadTimeout = 5 * time.Second
)

// A read first asks the peers that were fastest last time. If they disagree or are late, it also asks the other peers.
const (
	// readHedge is the interval between checks for late reads. It is also the margin by which a read must exceed its
	// expected duration to count as late.
	readHedge = 25 * time.Millisecond
	// On average, one in readsPerProbe reads asks all peers, in order to find the fastest. Probes are chosen at random, so
	// that a faulty replica cannot be fast only when it is probed.
	readsPerProbe = 64
)

// quorumReads serves reads for callers that talk to this replica only. It asks the other replicas on their behalf and
// waits for a quorum of matching answers (extensions.md section 10). Sets of peers are bitmasks, indexed by
// replica.
type quorumReads struct {
	s     *Server
	probe func() bool // probe reports whether the next read should ask all peers; see readsPerProbe.
	began wait.Bell   // began wakes watch when a read begins.

	mu      sync.Mutex
	byID    map[uint64]*quorumRead
	byOwner map[string]int // byOwner counts the reads in byID.
	last    uint64         // last is the id of the latest read.
	bytes   int            // bytes is the total size of the results that the reads in byID hold.
	fastest uint64         // fastest is the set of peers that formed the quorum when all were last asked.

	// roundTrip is how long it takes for enough peers to answer. It is valid only if measured is set.
	roundTrip time.Duration
	measured  bool
}

// quorumRead is one read that is waiting for a quorum.
type quorumRead struct {
	query   message.Read // query is the message for the peers, except for each peer's ticket.
	tickets []wire.Ticket
	members *[]int // members lists the voters of the epoch in which the read began.
	began   time.Time
	asked   uint64        // asked is the set of peers that have been asked.
	open    uint64        // open is the set of asked peers that may still answer.
	answers int           // answers counts the peers' answers, whether or not they agree.
	probes  bool          // probes is set if all peers were asked from the start.
	queued  time.Duration // queued is how long the read has been seen to wait without any answer.
	// done is called once when the read ends, and must not block. If ok is false, there is no result.
	done func(r *quorumRead, ok bool)
	// busy is set if the read has failed for lack of room or time, and not because the replicas refuse it or disagree.
	busy bool

	epoch    uint64 // epoch is the epoch of this replica's answer.
	result   []byte
	digest   crypto.Digest  // digest is the digest of result. It is zero until this replica has answered.
	vouchers []wire.Voucher // vouchers holds the peers' answers. Once digest is set, it keeps only matches.
}

const allPeers = math.MaxUint64

func newQuorumReads(s *Server) *quorumReads {
	return &quorumReads{
		s: s, byOwner: map[string]int{}, byID: map[uint64]*quorumRead{}, began: wait.NewBell(),
		probe: func() bool { return rand.N(readsPerProbe) == 0 },
		last:  rand.Uint64(), // An answer meant for an earlier process must not be mistaken for a fresh one.
	}
}

// begin starts a read by asking this replica and the members that have an entry in tickets. It retains op and tickets.
func (q *quorumReads) begin(
	owner string, op []byte, nonce uint64, tickets []wire.Ticket, done func(*quorumRead, bool),
) {
	r := &quorumRead{query: message.Read{Nonce: nonce, Op: op, Owner: owner}, tickets: tickets,
		members: q.s.members.Load(), began: time.Now(), done: done}
	r.vouchers = make([]wire.Voucher, 0, r.needs())
	if !q.admit(r) {
		r.busy = true
		done(r, false)
		return
	}

	q.s.backend.AnswerReads(q.s.index, owner, [][]byte{op}, func(_ int, epoch uint64, result []byte, ok bool) {
		q.mu.Lock()
		defer q.mu.Unlock()
		switch {
		case q.byID[r.query.ID] == nil:
			// The read has already timed out.
		case !ok || q.bytes+len(result) > maxReadResults:
			r.busy = ok
			q.end(r, false)
		default:
			q.bytes += len(result)
			r.epoch = epoch
			r.result = bytes.Clone(result)
			r.digest = q.s.cluster.ValueDigest(result)
			q.decide(r)
		}
	})
}

// needs returns how many peers must agree with this replica.
func (r *quorumRead) needs() int { return protocol.Quorum(len(*r.members)) - 1 }

// possible reports whether the peers that have been asked can still complete a quorum.
func (r *quorumRead) possible() bool { return len(r.vouchers)+bits.OnesCount64(r.open) >= r.needs() }

// admit registers a read and asks the first peers. It returns false if there is no room for the read.
func (q *quorumReads) admit(r *quorumRead) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !cputime.Fits(q.byOwner[r.query.Owner], len(q.byID), maxQuorumReads) || len(r.query.Op) > message.MaxReadBytes {
		return false
	}

	q.byOwner[r.query.Owner]++
	q.last++
	r.query.ID = q.last
	q.byID[q.last] = r

	// Asking just enough peers for a quorum saves the others the work. All are asked if too few of the fastest can be
	// reached, or to find out how fast they are.
	q.ask(r, q.fastest)
	if !r.possible() || !q.measured || q.probe() {
		q.ask(r, allPeers)
		r.probes = true
	}
	q.began.Ring()
	return true
}

// ask sends the query to each of the given peers that has not been asked yet.
func (q *quorumReads) ask(r *quorumRead, peers uint64) {
	for _, ticket := range r.tickets {
		wanted := (peers&^r.asked)&(1<<ticket.Replica) != 0
		if !wanted || ticket.Replica == q.s.index || !slices.Contains(*r.members, ticket.Replica) {
			continue
		}

		m := r.query
		m.Ticket = ticket.Ticket
		if q.s.send(ticket.Replica, &m) {
			r.open |= 1 << ticket.Replica
		}
	}
	r.asked |= peers
}

// take counts a peer's answer.
func (q *quorumReads) take(from int, m *message.Voucher) {
	q.mu.Lock()
	defer q.mu.Unlock()

	// Only the first answer of a peer that was asked counts, or a faulty one could make up a quorum by itself.
	r := q.byID[m.ID]
	if r == nil || r.open&(1<<from) == 0 {
		return
	}

	r.open &^= 1 << from
	r.answers++
	if r.answers == r.needs() {
		q.measure(r)
	}

	// Until this replica has its own answer, there is nothing to compare the voucher with.
	r.vouchers = append(r.vouchers, wire.Voucher{Replica: from, Epoch: m.Epoch, Digest: m.Digest, MAC: m.MAC})
	if !r.digest.IsZero() {
		q.decide(r)
	}
}

// measure updates the round-trip estimate from a read that enough peers have just answered. Only a read that asked all
// peers can raise the estimate. Otherwise, one slow peer could delay the hedge a little more each time.
func (q *quorumReads) measure(r *quorumRead) {
	switch took := time.Since(r.began); {
	case !q.measured, took < q.roundTrip:
		q.roundTrip = took
		q.measured = true
	case r.probes:
		q.roundTrip = (q.roundTrip + took) / 2
	}
}

// decide ends a read once a quorum agrees with this replica, or once that has become impossible.
func (q *quorumReads) decide(r *quorumRead) {
	r.vouchers = slices.DeleteFunc(r.vouchers,
		func(v wire.Voucher) bool { return v.Epoch != r.epoch || v.Digest != r.digest })
	if !r.possible() {
		q.ask(r, allPeers)
	}

	// Reconfigure installs a new list of members, so comparing the pointers shows whether the voters that this read is
	// counting are still the current ones.
	switch {
	case r.members != q.s.members.Load(), !r.possible():
		q.end(r, false)
	case len(r.vouchers) >= r.needs():
		q.end(r, true)
	}
}

func (q *quorumReads) end(r *quorumRead, ok bool) {
	// Only a read that asked all peers shows which are the fastest. The vouchers are in the order of their arrival.
	if ok && r.asked == allPeers {
		q.fastest = 0
		for _, v := range r.vouchers[:r.needs()] {
			q.fastest |= 1 << v.Replica
		}
	}

	q.byOwner[r.query.Owner]--
	if q.byOwner[r.query.Owner] == 0 {
		delete(q.byOwner, r.query.Owner)
	}
	delete(q.byID, r.query.ID)
	q.bytes -= len(r.result)
	r.done(r, ok)
}

// watch checks for late reads whenever any reads are pending. It returns when the server stops.
func (q *quorumReads) watch() {
	for {
		select {
		case <-q.began:
		case <-q.s.port.Stopping().Done():
			return
		}

		for waiting := true; waiting; {
			select {
			case now := <-time.After(readHedge):
				waiting = q.expire(now)
			case <-q.s.port.Stopping().Done():
				return
			}
		}
	}
}

// expire sends the reads that are late to all peers, and ends the reads that have timed out. It reports whether any
// reads are left.
func (q *quorumReads) expire(now time.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()

	timeout := maxReadTimeout
	if q.measured {
		timeout = min(timeout, readTimeout+readTrips*q.roundTrip)
	}

	for _, r := range q.byID {
		// If not even the first answer comes in time, all replicas are busy, and more work would not help them.
		age := now.Sub(r.began)
		if r.answers == 0 && r.digest.IsZero() {
			r.queued = age
		}
		stretched := min(3*r.queued, maxReadTimeout)

		switch {
		case age > max(timeout, stretched):
			if r.answers < r.needs() {
				q.measured = false // The peers may be further away than they used to be.
			}
			r.busy = r.answers < r.needs() || r.digest.IsZero()
			q.end(r, false)
		case age >= max(readHedge+q.roundTrip*3/2, stretched/2):
			q.ask(r, allPeers)
		}
	}
	return len(q.byID) > 0
}
