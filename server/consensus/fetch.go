package consensus

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/message"
)

// onFetchBody answers from the log, and has the host look for the other bodies.
func (r *Replica) onFetchBody(from message.ReplicaID, m *message.FetchBody) {
	if len(m.Digests) > message.MaxFetch {
		r.reject(from, TooLarge, 0)
		return
	}
	if !r.countQuery(from) {
		return
	}
	missing := make(map[crypto.Digest]bool, len(m.Digests))
	for _, d := range m.Digests {
		missing[d] = true
	}
	r.eachSlot(func(s *slot) { // one walk for all digests: a liar may ask for ones that do not exist
		for _, held := range s.bodies {
			if b := held.batch; missing[b.Digest] {
				delete(missing, b.Digest)
				r.sendBody(from, s, b)
			}
		}
	})
	var rest []crypto.Digest
	for _, d := range m.Digests {
		if missing[d] {
			delete(missing, d)
			rest = append(rest, d)
		}
	}
	if len(rest) > 0 && r.spendReserve(from, 64*len(rest)) {
		r.out.Serves = append(r.out.Serves, Serve{To: from, Digests: rest, Budget: historyFactor * r.c.StatusBudget, Interval: r.peers[from].budgetAt})
	}
}

// historyFactor is how many times its budget a peer may get of the history in an interval. It must
// get those bodies faster than the cluster makes new ones, or it would never catch up.
const historyFactor = 4

// discount is by how much the bodies that everybody waits for are cheaper.
const discount = 32

// sendBody sends a body within the peer's budget. Two kinds of bodies count for less.
//
// Bodies that the new view selected, up to two windows of them per view: liars can have a whole
// window selected that only one replica holds, and no new batch is ordered before all have it.
//
// Committed bodies, while a checkpoint is late: a backup that a lying primary left out
// needs them before it can vote for the checkpoint, and the window fills up meanwhile.
func (r *Replica) sendBody(to message.ReplicaID, s *slot, b *message.Batch) {
	p, size := &r.peers[to], len(b.Body)
	price, given := size, 0
	switch {
	case s.committed && s.committedDigest == b.Digest && r.lastExec >= r.h+2*r.c.Interval:
		price = size / discount
	case s.accepted && s.digest == b.Digest && s.n <= r.maxS && p.discounted+size <= 2*r.c.WindowBytes:
		price, given = size/discount, size
	}
	if r.spendBudget(to, price) {
		p.discounted += given
		r.send(int(to), &message.Body{Batch: b})
	}
}

// answer sends a peer what it lacks, of about size bytes, within its budget. If bodies have used that up,
// a small reserve is left for votes and view changes.
func (r *Replica) answer(to message.ReplicaID, size int, m message.Message) {
	if r.spendReserve(to, size) {
		r.send(int(to), m)
	}
}

// spendReserve is spendBudget for what may also draw on that reserve.
func (r *Replica) spendReserve(to message.ReplicaID, size int) bool {
	if r.spendBudget(to, size) {
		return true
	}
	p := &r.peers[to]
	if p.reserveUsed+size > r.c.StatusBudget/16 {
		return false
	}
	p.reserveUsed += size
	return true
}

// spendBudget takes size out of the bytes that a peer may get per interval in answer to its Status
// and fetches. The first answer of an interval is always sent, so that a large body gets through.
func (r *Replica) spendBudget(to message.ReplicaID, size int) bool {
	p := r.refreshBudget(to)
	if size > p.budget && p.budget < r.c.StatusBudget {
		return false
	}
	p.budget -= size
	return true
}

// refreshBudget returns the peer, with a new budget if an interval has begun.
func (r *Replica) refreshBudget(of message.ReplicaID) *peer {
	p := &r.peers[of]
	if r.tick-p.budgetAt >= r.busyInterval() {
		p.budget, p.reserveUsed, p.queries, p.budgetAt = r.c.StatusBudget, 0, 0, r.tick
	}
	return p
}

// maxQueries is how many queries of one peer are answered per interval. Each costs a
// walk over the log, even if there is no answer, and costs the peer nothing. A replica
// that fetches a whole window needs a tenth of it.
const maxQueries = 256

// countQuery counts a query of a peer, before the search for an answer, and reports whether it is
// within the limit. A query above the limit is dropped; the peer asks again.
func (r *Replica) countQuery(from message.ReplicaID) bool {
	p := r.refreshBudget(from)
	p.queries++
	return p.queries <= maxQueries
}

// onFetchCommitted answers which batches are committed.
func (r *Replica) onFetchCommitted(from message.ReplicaID, m *message.FetchCommitted) {
	if m.From > m.To || m.To-m.From >= message.MaxCommitted {
		r.reject(from, TooLarge, m.From)
		return
	}
	if reportsCommitted(r.status) && r.countQuery(from) {
		r.sendCommitted(from, m.From, m.To, 0)
	}
}

// reportsCommitted reports whether a replica in status s may say that a batch is
// committed. The word of a replica that starts, or is a learner, does not count.
func reportsCommitted(s message.ReplicaStatus) bool {
	return s != message.Learner && s != message.Starting
}

// sendCommitted sends Committed for the numbers first to last, except those whose bit is
// set in skip.
func (r *Replica) sendCommitted(to message.ReplicaID, first, last, skip uint64) {
	if below := min(last, r.h); first <= below && r.spendReserve(to, 48*int(below-first+1)) {
		r.out.Serves = append(r.out.Serves, Serve{To: to, First: first, Last: below})
	}
	var entries []message.NDigest
	for n := max(first, r.h+1); n <= min(last, r.highest); n++ {
		s := r.peek(n)
		if s == nil || !s.committed || (n-first < 64 && skip>>(n-first)&1 == 1) {
			continue
		}
		entries = append(entries, message.NDigest{N: n, Digest: s.committedDigest})
	}
	if len(entries) > 0 {
		r.answer(to, 48*len(entries), &message.Committed{Entries: entries})
	}
}
