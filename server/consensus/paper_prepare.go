package consensus

import "github.com/pbft-go/pbft/server/message"

// onPrepare stores a Prepare for any view. Only votes for the current view take effect immediately.
func (r *Replica) onPrepare(from message.ReplicaID, m *message.Prepare) {
	v := vote{gen: m.View + 1, digest: m.Digest}
	if s := r.addVote(from, m.N, v, func(s *slot) []vote { return s.prepares }); s != nil {
		if m.View == r.view {
			p := &r.peers[from]
			p.ackedAt = r.tick
			p.acked = m.N
		}
		if int(from) == r.primary() {
			s.announcedAt = r.tick
		}
		r.acceptPostponed()
		r.tryPrepared(s)
		r.tryEarlyCommit(s, v)
		r.acceptOnPrepares(s, v)
	}
}

// addVote stores a vote in one of the tables of the log entry for n. It returns the entry, or nil if the vote is not
// new.
func (r *Replica) addVote(from message.ReplicaID, n uint64, v vote, table func(*slot) []vote) *slot {
	r.notePeerVote(from, message.PQ{N: n, Digest: v.digest, View: v.gen - 1})
	if !r.inLog(n) {
		if n > r.h {
			r.reject(from, OutsideWindow, n)
		}
		return nil // The number is already stable here. The vote is late, but not wrong.
	}
	r.highest = max(r.highest, n)
	s := r.slot(n)
	if v.gen == 0 { // view+1 overflowed. No correct replica reaches that view.
		r.reject(from, WrongView, n)
		return nil
	}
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
// selected means that a new view selected the digest or f+1 others prepared it.
func (r *Replica) sendPrepare(s *slot, selected bool) {
	body := s.takeUnrecorded(s.digest)
	k := r.record(Record{Kind: RecAccept, Selected: selected, N: s.n, View: r.view, Digest: s.digest, Batch: body})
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
	r.preparedUpTo = max(r.preparedUpTo, s.n)
	if s.n > r.maxS && r.areAllPatient() { // Clients have waited long enough for the batches of a new view.
		r.holdCommit(s)
	} else {
		r.sendCommit(s)
	}
}

// sendCommit adds the batch at s to P, and sends Commit once that record is durable.
func (r *Replica) sendCommit(s *slot) {
	s.prepared = true
	s.p = message.PQ{N: s.n, Digest: s.digest, View: r.view}
	k := r.record(Record{Kind: RecPrepared, N: s.n, View: r.view, Digest: s.digest})
	r.whenDurable(k, countCommit, s.n)
	r.sendVote(k, &message.Commit{View: r.view, N: s.n, Digest: s.digest})
}
