package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/message"
)

// This file fetches the batch bodies that a replica lacks (flow-control.md section 8.1).
//
// A source answers queries in order, so a body is late only if the source has been silent for too long or has
// already answered a later query. Each source has a window of outstanding queries, which keeps its link busy
// without filling its queue.

const (
	// fetchWindow is the approximate number of bytes of bodies that may be outstanding at one source.
	fetchWindow = 1 << 20
	// At first, only 1/firstExpiries of the queries to a silent source are abandoned. Otherwise every body would arrive
	// twice whenever the bodies are merely larger than expected or the link has stalled.
	firstExpiries = 8
)

// bodyFetch is the state of the search for one missing body.
type bodyFetch struct {
	since   uint64 // since is the tick at which the body was first found to be missing.
	at      uint64 // at is the tick at which to send a query, or to abandon the outstanding one.
	askedAt uint64 // askedAt is the tick of the last query.
	next    int    // next counts the replicas that have been tried or skipped.
	tries   uint   // tries is the number of queries so far.
	source  int    // source is the replica that was asked last.
	turn    uint64 // turn orders the outstanding queries. It is 0 if none is outstanding for this body.

	overtaken bool // overtaken reports whether the source has answered a later query.
}

// fetching is the state that the searches for all missing bodies share.
type fetching struct {
	turns      uint64 // turns is the number of queries so far.
	gap        uint64 // gap is the longest recent wait for a source's next body, in ticks.
	gapAt      uint64 // gapAt is the tick at which that wait ended.
	proposal   uint64 // proposal is the sequence number of the last proposal that came from the primary.
	proposalAt uint64 // proposalAt is the tick at which that proposal arrived.
	fetched    uint64 // fetched is the sequence number of the last body that had to be fetched instead.
}

// hasBody reports whether s holds the body with digest d. The null batch needs no body.
func (r *Replica) hasBody(s *slot, d crypto.Digest) bool {
	return s.body(d) != nil || d == r.nullDigest(s.n)
}

// requireBody is like hasBody, but also schedules a fetch if the body is missing. Above h the fetch is delayed,
// since most bodies are already in flight. There are two exceptions: a proposal that this replica rejected will not
// be resent unprompted, and if the primary has been leaving this replica out, its vote may be needed.
func (r *Replica) requireBody(s *slot, d crypto.Digest) bool {
	if has := r.hasBody(s, d); has || s.missingBody == d {
		return has
	}
	if s.missingBody.IsZero() {
		r.missingBodies++
	}
	s.missingBody = d
	s.fetch = bodyFetch{since: r.tick, at: r.tick, next: s.fetch.next}
	if leftOut := r.fetching.fetched > r.fetching.proposal; s.n > r.h && s.rejected != d && !leftOut {
		s.fetch.at += r.c.RetryFirst
	}
	return false
}

func (r *Replica) clearBodyMissing(s *slot) {
	if !s.missingBody.IsZero() {
		r.missingBodies--
		s.missingBody = crypto.Digest{}
	}
}

// isProposalOnItsWay reports whether the missing body at s is probably still in the primary's send queue, which is
// the case if earlier proposals are arriving and no later one has. Votes overtake large proposals, so a replica on
// a slow link always knows of some proposals that it lacks.
func (r *Replica) isProposalOnItsWay(s *slot) bool {
	x := &r.fetching
	expected := s.n > max(r.h, r.maxS, x.proposal) && s.rejected != s.missingBody
	if s.fetch.tries > 0 || !expected || !r.normal() || r.bodySize <= smallBytes || r.pace.debt >= r.debtLimit()/2 {
		return false
	}
	since := x.proposalAt
	if x.fetched <= x.proposal { // The primary has not been leaving this replica out.
		since = max(since, s.fetch.since)
	}
	// A faulty primary can let proposals trickle in, so limit the wait if the others need this replica's vote.
	needed := !s.committed || r.lastCommitted >= r.h+2*r.c.Interval
	return r.tick < since+max(r.c.RetryFirst, r.grace(r.bodySize)) &&
		(!needed || r.tick < s.fetch.since+r.timeout()+r.grace(fairFactor*r.bodySize))
}

// sourceLoad is the state of one source during a call of fetchBodies.
type sourceLoad struct {
	open    int             // open is the number of outstanding queries.
	expired int             // expired is the number of queries that were abandoned in this call.
	ask     []crypto.Digest // ask holds the digests to request at the end of the call.
}

// fetchBodies requests the missing bodies in ascending order, each from one replica at a time.
func (r *Replica) fetchBodies() {
	if r.missingBodies == 0 {
		return
	}
	sources := make([]sourceLoad, r.c.N)
	r.eachSlot(func(s *slot) {
		if !s.missingBody.IsZero() && s.fetch.turn != 0 {
			r.checkQuestion(s, &sources[s.fetch.source])
		}
	})
	r.eachSlot(func(s *slot) {
		due := !s.missingBody.IsZero() && s.fetch.turn == 0 && r.tick >= s.fetch.at
		if due && r.isOfUse(s) && !r.isProposalOnItsWay(s) {
			r.askForBody(s, sources)
		}
	})
	for to := range sources {
		p := &r.peers[to]
		if sources[to].expired > 0 {
			p.silences = min(p.silences+1, maxDoublings)
		}
		for d := range slices.Chunk(sources[to].ask, message.MaxFetch) {
			r.send(to, &message.FetchBody{Digests: d})
		}
	}
}

// isOfUse reports whether the missing body at s is needed now. A replica that is behind needs its bandwidth for the
// state, or for the batches up to h. A fetched state may end up covering batches above h as well, so the replica
// fetches those only in order to vote on them.
func (r *Replica) isOfUse(s *slot) bool {
	if s.n <= r.h {
		return s.n > r.catchUp.installing
	}
	return r.execSent >= r.h || !s.committed || s.accepted
}

// checkQuestion abandons the outstanding query at s if it is late, and otherwise counts it in source.open.
func (r *Replica) checkQuestion(s *slot, source *sourceLoad) {
	f := &s.fetch
	switch {
	case r.tick < f.at:
	case f.overtaken:
		f.turn = 0
		return
	case source.expired < max(r.sourceWindow()/firstExpiries, 1)<<(2*r.peers[f.source].silences):
		source.expired++
		f.turn = 0
		return
	default:
		f.at = r.tick + r.bodyTimeout(f)
	}
	source.open++
}

// sourceWindow returns how many queries may be outstanding at one source.
func (r *Replica) sourceWindow() int {
	return min(max(fetchWindow/r.expectedBodySize(), 1), r.replayWindow())
}

// askForBody requests the body at s from the next source that has room in its window. It tries the replicas that
// vouched for the body first, and then the others. A large committed body is usually missing because the primary's
// link is saturated, so in that case the primary is not among the first to be tried.
func (r *Replica) askForBody(s *slot, sources []sourceLoad) {
	f := &s.fetch
	window := r.sourceWindow()
	sparePrimary := s.committed && s.n > r.h && r.bodySize > smallBytes
	for next := f.next; next < max(f.next, r.c.N)+r.c.N; next++ {
		i := (int(r.c.Self) + 1 + next) % r.c.N
		p := &r.peers[i]
		if i == int(r.c.Self) || !p.votes || (next < r.c.N && !s.hasVouched(i)) {
			continue
		}
		if next < r.c.N && sparePrimary && i == r.primary() {
			continue
		}
		if sources[i].open >= max(window>>(2*p.silences), 1) || (f.tries > 0 && i == f.source) {
			continue
		}
		r.fetching.turns++
		f.next = next + 1
		f.source = i
		f.turn = r.fetching.turns
		f.overtaken = false
		f.tries++
		f.askedAt, f.at = r.tick, r.tick+r.bodyTimeout(f)
		if sources[i].open == 0 {
			p.owesSince = r.tick
		}
		sources[i].open++
		sources[i].ask = append(sources[i].ask, s.missingBody)
		return
	}
}

// hasVouched reports whether replica i has voted for the missing body or reported it as committed.
func (s *slot) hasVouched(i int) bool {
	d := s.missingBody
	return s.prepares[i].digest == d || s.commits[i].digest == d || s.reportedCommitted[i] == d
}

// bodyTimeout returns how many ticks the source of an outstanding query may remain silent. The timeout grows after
// each round over all sources. In the first round it is short enough that f faulty sources cannot cause a view
// change.
func (r *Replica) bodyTimeout(f *bodyFetch) uint64 {
	round := min((f.tries-1)/uint(max(len(r.members)-1, 1)), maxDoublings)
	rtt := r.ticksTo(f.source) * 3 / 2
	transfer := 2 * r.recentGap()
	switch {
	case r.lastExec >= r.h:
		transfer = max(transfer, r.transferTime(r.bodySize))
	case r.fetching.gapAt == 0: // This replica lags and has not measured its sources yet.
		transfer = r.transferTime(r.expectedBodySize())
	}
	transfer = min(transfer, (r.timeout()/2+r.grace(r.bodySize))/uint64(r.f+1)) << min(round, 4)
	return max(rtt, transfer, min(r.c.RetryFirst<<(round/2), r.busyInterval()))
}

// recentGap returns the longest recent wait for a source's next large body. The value halves with each timeout.
func (r *Replica) recentGap() uint64 {
	return r.fetching.gap >> ((r.tick - r.fetching.gapAt) / r.timeout())
}

// noteDuplicate extends the deadlines of a source that is still answering abandoned queries. Otherwise its
// outstanding queries would expire as well, and the cycle would repeat. A faulty source can feign this, so the
// extension is limited, and none is granted for a body that this replica needs in order to vote.
func (r *Replica) noteDuplicate(from message.ReplicaID) {
	r.peers[from].owesSince = r.tick
	r.eachSlot(func(s *slot) {
		q := &s.fetch
		open := !s.missingBody.IsZero() && q.turn != 0 && q.source == int(from)
		if open && s.committed && r.tick < q.askedAt+2*r.timeout() {
			q.at = r.tick + r.bodyTimeout(q)
		}
	})
}

// noteBody records that from has delivered the body at s. It restarts the timeouts of the queries that are queued
// behind this one, and marks earlier queries as overtaken.
func (r *Replica) noteBody(from message.ReplicaID, s *slot, size int) {
	r.noteBodySize(size)
	p := &r.peers[from]
	x := &r.fetching
	f := s.fetch
	if f.tries == 0 {
		return
	}
	p.silences = 0
	x.fetched = s.n
	if f.tries == 1 && f.source == int(from) { // Only then do we know which query this body answers.
		r.noteTransfer(size, r.tick-f.askedAt)
	}
	if gap := min(r.tick-max(p.owesSince, f.since), r.timeout()); size > smallBytes && gap >= r.recentGap() {
		x.gap = gap
		x.gapAt = r.tick
	}
	p.owesSince = r.tick
	if f.source != int(from) {
		f.turn = 0 // The query was abandoned too early, so the source has not reached any outstanding query yet.
	}
	r.eachSlot(func(o *slot) {
		switch q := &o.fetch; {
		case o.missingBody.IsZero() || q.turn == 0 || q.source != int(from):
		case q.turn > f.turn:
			q.at = r.tick + r.bodyTimeout(q)
		default:
			q.overtaken = true
		}
	})
}

// onBody accepts a body that this replica is missing. The digest proves that it is the right one.
func (r *Replica) onBody(from message.ReplicaID, m *message.Body) {
	n := m.Batch.Header.N
	s := r.peek(n)
	if s == nil || s.missingBody != m.Batch.Digest {
		if r.missingBodies > 0 && len(m.Batch.Body) > smallBytes {
			r.noteDuplicate(from)
		}
		r.reject(from, Unsolicited, n)
		return
	}
	r.clearBodyMissing(s)
	r.noteBody(from, s, len(m.Batch.Body))
	s.addBody(m.Batch)
	if r.normal() && s.accepted && s.digest == m.Batch.Digest && !s.prepareOK {
		r.sendPrepare(s, true)
	}
	r.acceptOnAnyPrepares(s)
	r.tryExecute()
}
