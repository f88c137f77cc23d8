package consensus

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus/flow"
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

	// Going through the query rather than the map keeps the order deterministic. Deleting each digest drops
	// repetitions.
	var rest []crypto.Digest
	for _, d := range m.Digests {
		if missing[d] {
			delete(missing, d)
			rest = append(rest, d)
		}
	}

	// Only the look-ups are charged here. The sizes of the bodies are known only to the host, which therefore gets a
	// budget of its own to enforce.
	if len(rest) > 0 && r.budget(from).SpendReserve(64*len(rest)) {
		r.out.Serves = append(r.out.Serves, Serve{
			To:       from,
			Digests:  rest,
			Budget:   historyFactor * r.c.StatusBudget,
			Interval: r.peers[from].budget.Since,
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
//   - Bodies that the new view selected, up to twice window_bytes per view. Faulty replicas can get a whole window of
//     batches selected that only one correct replica holds, and no later batch is executed until the others have them.
//   - Committed bodies while a checkpoint is overdue. A backup that a faulty primary left out needs them before it
//     can vote for the checkpoint, and meanwhile the window fills up.
func (r *Replica) sendBody(to message.ReplicaID, s *slot, b *message.Batch) {
	p := &r.peers[to]
	size := len(b.Body)
	committed := s.committed && s.committedDigest == b.Digest
	selected := s.accepted && s.digest == b.Digest && s.n <= r.maxS
	checkpointOverdue := r.lastExec >= r.h+2*r.c.Interval

	price := size
	discounted := 0
	switch {
	case committed && checkpointOverdue:
		price = size / discount
	case selected && p.discounted+size <= 2*r.c.WindowBytes:
		price = size / discount
		discounted = size
	}

	if r.budget(to).Spend(price) {
		p.discounted += discounted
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
	const entrySize = 48 // This is the approximate size of a number and its digest, in bytes.

	// The core has discarded its log up to h, so the host answers for that part from its history.
	lastStable := min(last, r.h)
	if first <= lastStable && r.budget(to).SpendReserve(entrySize*int(lastStable-first+1)) {
		r.out.Serves = append(r.out.Serves, Serve{To: to, First: first, Last: lastStable})
	}

	var entries []message.NDigest
	for n := max(first, r.h+1); n <= min(last, r.highest); n++ {
		s := r.peek(n)
		skipped := n-first < 64 && skip>>(n-first)&1 == 1
		if s == nil || !s.committed || skipped {
			continue
		}
		entries = append(entries, message.NDigest{N: n, Digest: s.committedDigest})
	}

	if len(entries) > 0 {
		r.answer(to, entrySize*len(entries), &message.Committed{Entries: entries})
	}
}
