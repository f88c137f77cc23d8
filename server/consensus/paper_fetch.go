package consensus

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/replica/flow"
	"github.com/pbft-go/pbft/server/message"
)

// onFetchBody sends the requested bodies that are in the log, and asks the host to look for the rest.
func (r *Replica) onFetchBody(from message.ReplicaID, m *message.FetchBody) {
	if len(m.Digests) > message.MaxFetch {
		r.reject(from, TooLarge, 0)
		return
	}
	if !r.budget(from).Query() {
		return
	}
	missing := make(map[crypto.Digest]bool, len(m.Digests))
	for _, d := range m.Digests {
		missing[d] = true
	}
	// Walk the log only once for all digests, since a faulty peer may ask for bodies that do not exist.
	r.eachSlot(func(s *slot) {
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
	if len(rest) > 0 && r.budget(from).SpendReserve(64*len(rest)) {
		r.out.Serves = append(r.out.Serves, Serve{
			To: from, Digests: rest, Budget: historyFactor * r.c.StatusBudget, Interval: r.peers[from].budget.Since,
		})
	}
}

// historyFactor is the size of a peer's budget for bodies from the history, as a multiple of its ordinary budget. A
// peer must get those bodies faster than the cluster produces new ones, or it would never catch up.
const historyFactor = 4

// discount is the divisor applied to a body's cost against a peer's budget if the body holds up the whole cluster.
const discount = 32

// sendBody sends a body if the peer's budget allows it. Two kinds of bodies are charged at a discount:
//
//   - Bodies that the new view selected, up to two windows of them per view. Faulty replicas can get a whole window
//     of batches selected that only one correct replica holds, and no new batch is ordered until the others have
//     them.
//   - Committed bodies while a checkpoint is overdue. A backup that a faulty primary left out needs them before it
//     can vote for the checkpoint, and meanwhile the window fills up.
func (r *Replica) sendBody(to message.ReplicaID, s *slot, b *message.Batch) {
	p := &r.peers[to]
	size := len(b.Body)
	price := size
	given := 0
	switch {
	case s.committed && s.committedDigest == b.Digest && r.lastExec >= r.h+2*r.c.Interval:
		price = size / discount
	case s.accepted && s.digest == b.Digest && s.n <= r.maxS && p.discounted+size <= 2*r.c.WindowBytes:
		price = size / discount
		given = size
	}
	if r.budget(to).Spend(price) {
		p.discounted += given
		r.send(int(to), &message.Body{Batch: b})
	}
}

// answer sends m, which is about size bytes long, if the peer's budget allows it. If bodies have used up the
// budget, a small reserve remains for votes and view changes.
func (r *Replica) answer(to message.ReplicaID, size int, m message.Message) {
	if r.budget(to).SpendReserve(size) {
		r.send(int(to), m)
	}
}

// budget returns a peer's budget for the current busy interval.
func (r *Replica) budget(of message.ReplicaID) *flow.Budget {
	return r.peers[of].budget.Renew(r.tick, r.busyInterval(), r.c.StatusBudget)
}

// onFetchCommitted tells a peer which of the requested batches are committed.
func (r *Replica) onFetchCommitted(from message.ReplicaID, m *message.FetchCommitted) {
	if m.From > m.To || m.To-m.From >= message.MaxCommitted {
		r.reject(from, TooLarge, m.From)
		return
	}
	if reportsCommitted(r.status) && r.budget(from).Query() {
		r.sendCommitted(from, m.From, m.To, 0)
	}
}

// reportsCommitted reports whether a replica in status s may state that a batch is committed. Learners and replicas
// that are still starting may not.
func reportsCommitted(s message.ReplicaStatus) bool {
	return s != message.Learner && s != message.Starting
}

// sendCommitted sends Committed for the numbers first to last. Above h, it leaves out number first+i if bit i of
// skip is set.
func (r *Replica) sendCommitted(to message.ReplicaID, first, last, skip uint64) {
	if below := min(last, r.h); first <= below && r.budget(to).SpendReserve(48*int(below-first+1)) {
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
