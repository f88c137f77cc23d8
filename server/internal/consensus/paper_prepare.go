package consensus

import "github.com/pbft-go/pbft/internal/protocol/message"

// onPrepare stores a Prepare for any view. Only votes for the current view can make this replica vote, but those of any
// view can complete an early commit.
func (r *Replica) onPrepare(from message.ReplicaID, m *message.Prepare) {
	v := vote{gen: m.View + 1, digest: m.Digest}
	s := r.addVote(from, m.N, v, func(s *slot) []vote { return s.prepares })
	if s == nil {
		return
	}

	// A Prepare also acknowledges its proposal, which tells resendProposal how far the peer has got.
	if m.View == r.view {
		p := &r.peers[from]
		p.ackedAt = r.tick
		p.acked = m.N
	}

	// The primary's vote can arrive long before a large proposal, whose timestamp is then judged as of now (wasTimely).
	if int(from) == r.primary() {
		s.announcedAt = r.tick
	}

	// The vote may reach any of three thresholds. With f+1 Prepares, this replica accepts a batch that it has postponed
	// or missed. With a quorum the batch is prepared, and with all of them it can commit early.
	r.acceptPostponed()
	r.tryPrepared(s)
	r.tryEarlyCommit(s, v)
	r.acceptOnPrepares(s, v)
}

// addVote stores a vote in one of the tables of the log entry for n. It returns the entry, or nil if the vote was not
// stored.
func (r *Replica) addVote(from message.ReplicaID, n uint64, v vote, table func(*slot) []vote) *slot {
	// Even a vote that is of no use here is evidence if its sender later loses its disk.
	r.notePeerVote(from, message.PQ{N: n, Digest: v.digest, View: v.gen - 1})

	// A vote for a number that is already stable here is late but not wrong, so it is dropped silently.
	if !r.inLog(n) {
		if n > r.h {
			r.reject(from, OutsideWindow, n)
		}
		return nil
	}

	r.highest = max(r.highest, n)
	s := r.slot(n)

	// The view plus one has overflowed, and would pass for the absence of a vote. No correct replica reaches that view.
	if v.gen == 0 {
		r.reject(from, WrongView, n)
		return nil
	}

	// Stale votes are not reported, because retransmission produces them all the time.
	switch why := storeVote(table(s), from, v); why {
	case OK:
		return s
	case Equivocation:
		r.event(Event{Kind: EvEquivocation, Replica: from, N: n})
		r.reject(from, why, n)
	}
	return nil
}

// sendPrepare votes for the digest accepted at s, whose body must be present. The Prepare is sent once its record,
// including the body, is durable. The primary does this too, since its pre-prepare is only a proposal and its
// Prepare is the vote. [differs]
//
// selected means that a new view selected the digest or f+1 others have sent Prepares for it.
func (r *Replica) sendPrepare(s *slot, selected bool) {
	body := s.takeUnrecorded(s.digest)
	k := r.record(Record{Kind: RecAccept, Selected: selected, N: s.n, View: r.view, Digest: s.digest, Batch: body})

	// If a crash could erase a vote that had been sent or counted, this replica might vote for a second digest at the
	// same number and view.
	r.whenDurable(k, countPrepare, s.n)
	r.sendVote(k, &message.Prepare{View: r.view, N: s.n, Digest: s.digest})
}

// isPrepared is the paper's predicate prepared(m, v, n, i). It reports whether this replica accepted the digest at
// s in the current view and holds a quorum of Prepares for it, including its own durable one.
func (r *Replica) isPrepared(s *slot) bool {
	return s.accepted && s.prepareOK && countEqual(s.prepares, vote{gen: r.gen(), digest: s.digest}) >= r.q
}

// owesCommit reports whether the batch at s is prepared, and this replica may say so but has not yet.
func (r *Replica) owesCommit(s *slot) bool {
	return !s.prepared && r.normal() && r.inWindow(s.n) && r.isPrepared(s)
}

// tryPrepared begins the commit phase if the batch at s is prepared, unless that phase can wait (ext_lazycommit.go).
func (r *Replica) tryPrepared(s *slot) {
	if !r.owesCommit(s) {
		return
	}

	// The read floor follows at once, even if the Commit is postponed.
	r.preparedUpTo = max(r.preparedUpTo, s.n)

	// The Commits for the batches of a new view are never postponed, since their clients have waited long enough.
	if s.n > r.maxS && r.areAllPatient() {
		r.holdCommit(s)
	} else {
		r.sendCommit(s)
	}
}

// sendCommit adds the batch at s to P, and sends Commit once that record is durable.
func (r *Replica) sendCommit(s *slot) {
	s.prepared = true
	s.p = message.PQ{N: s.n, Digest: s.digest, View: r.view}

	// A Commit promises that this replica will report the batch in its view changes. If a crash could erase the entry
	// in P, a new view might replace a committed batch with the null batch.
	k := r.record(Record{Kind: RecPrepared, N: s.n, View: r.view, Digest: s.digest})
	r.whenDurable(k, countCommit, s.n)
	r.sendVote(k, &message.Commit{View: r.view, N: s.n, Digest: s.digest})
}
