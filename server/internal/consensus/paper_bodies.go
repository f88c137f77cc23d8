package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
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
	gap        uint64 // gap is the longest recent wait for a source's next large body, in ticks.
	gapAt      uint64 // gapAt is the tick at which that wait ended.
	proposal   uint64 // proposal is the highest sequence number among the current primary's proposals.
	proposalAt uint64 // proposalAt is the tick at which the latest proposal arrived.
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
	if r.hasBody(s, d) {
		return true
	}
	if s.missingBody == d {
		return false // The search is under way, and keeps its deadline.
	}

	// An entry looks for one body at a time, so d replaces any other digest that was missing.
	if s.missingBody.IsZero() {
		r.missingBodies++
	}
	s.missingBody = d
	s.fetch = bodyFetch{since: r.tick, at: r.tick, next: s.fetch.next}

	leftOut := r.fetching.fetched > r.fetching.proposal
	if s.n > r.h && s.rejected != d && !leftOut {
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
	// No proposal is to come for a number that is stable, that a new view decided, or that the primary has passed.
	expected := s.n > max(r.h, r.maxS, r.fetching.proposal) && s.rejected != s.missingBody
	if s.fetch.tries > 0 || !expected || !r.normal() {
		return false
	}

	// A second copy of a small body costs less than waiting does. Nor is it worth waiting for a primary that is
	// halfway to being accused of slowness.
	if r.bodySize <= smallBytes || r.pace.lag.score >= r.lagLimit()/2 {
		return false
	}

	// Each proposal that arrives restarts the wait. A body that has only just been found missing gets a wait of its
	// own, unless the primary has been leaving this replica out.
	since := r.fetching.proposalAt
	leftOut := r.fetching.fetched > r.fetching.proposal
	if !leftOut {
		since = max(since, s.fetch.since)
	}
	if r.tick >= since+max(r.c.RetryFirst, r.grace(r.bodySize)) {
		return false
	}

	// A faulty primary can let proposals trickle in, so limit the wait if the others need this replica's vote, either
	// for the batch or for an overdue checkpoint.
	voteNeeded := !s.committed || r.lastCommitted >= r.h+2*r.c.Interval
	return !voteNeeded || r.tick < s.fetch.since+r.timeout()+r.grace(fairFactor*r.bodySize)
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

	// The outstanding queries are reviewed first. That shows how much room each source has, and lets the second pass
	// take the abandoned ones elsewhere at once.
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
		// Each silence shrinks the source's window in askForBody, so that a dead one soon holds up very few bodies.
		p := &r.peers[to]
		if sources[to].expired > 0 {
			p.silences = min(p.silences+1, maxDoublings)
		}

		for digests := range slices.Chunk(sources[to].ask, message.MaxFetch) {
			r.send(to, &message.FetchBody{Digests: digests})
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

// checkQuestion abandons the outstanding query at s if it is late, up to a limit for each silent source. A query that
// stays outstanding is counted in source.open.
func (r *Replica) checkQuestion(s *slot, source *sourceLoad) {
	f := &s.fetch
	switch {
	case r.tick < f.at:
		// The query is not late yet.
	case f.overtaken:
		// Sources answer in order, so this one has skipped the query. That does not count as silence.
		f.turn = 0
		return
	case source.expired < max(r.sourceWindow()/firstExpiries, 1)<<(2*r.peers[f.source].silences):
		// The source is silent. With each further silence, four times as many of its queries may be abandoned.
		source.expired++
		f.turn = 0
		return
	default:
		// Enough of this source's queries have been abandoned for now, so this one gets more time.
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
	fetch := &s.fetch
	window := r.sourceWindow()
	sparePrimary := s.committed && s.n > r.h && r.bodySize > smallBytes

	// The search resumes where the last one stopped. Its first lap, while next < N, is only for the preferred sources,
	// and a whole further lap gives every voter a chance. Each replica begins with its own successor, which spreads the
	// load.
	for next := fetch.next; next < max(fetch.next, r.c.N)+r.c.N; next++ {
		i := (int(r.c.Self) + 1 + next) % r.c.N
		p := &r.peers[i]
		if i == int(r.c.Self) || !p.votes {
			continue
		}

		if next < r.c.N {
			spared := sparePrimary && i == r.primary()
			if spared || !s.hasVouched(i) {
				continue
			}
		}

		// A source's window shrinks to a quarter with each silence, but always has room for one query.
		busy := sources[i].open >= max(window>>(2*p.silences), 1)
		justFailed := fetch.tries > 0 && i == fetch.source
		if busy || justFailed {
			continue
		}

		r.fetching.turns++
		fetch.next = next + 1
		fetch.source = i
		fetch.turn = r.fetching.turns
		fetch.overtaken = false
		fetch.tries++
		fetch.askedAt = r.tick
		fetch.at = r.tick + r.bodyTimeout(fetch)

		// The time in which a source had nothing to answer must not count as a wait for its next body.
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
// each round over all sources. In the first round, the time allowed for the transfer is capped, which limits how long f
// faulty sources can stall this replica.
func (r *Replica) bodyTimeout(fetch *bodyFetch) uint64 {
	round := min((fetch.tries-1)/uint(max(len(r.members)-1, 1)), maxDoublings)
	rtt := r.ticksTo(fetch.source) * 3 / 2

	// A replica that keeps up can also judge by the rates that it has measured. One that lags goes by how fast its
	// sources have been answering, and uses those rates only until it has timed a large body.
	transfer := 2 * r.recentGap()
	switch {
	case r.lastExec >= r.h:
		transfer = max(transfer, r.transferTime(r.bodySize))
	case r.fetching.gapAt == 0:
		transfer = r.transferTime(r.expectedBodySize())
	}

	// In the first round, f+1 sources share half a timeout and the grace, because one of them is correct.
	perSource := (r.timeout()/2 + r.grace(r.bodySize)) / uint64(r.f+1)
	transfer = min(transfer, perSource) << min(round, 4)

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
		query := &s.fetch
		open := !s.missingBody.IsZero() && query.turn != 0 && query.source == int(from)
		if open && s.committed && r.tick < query.askedAt+2*r.timeout() {
			query.at = r.tick + r.bodyTimeout(query)
		}
	})
}

// noteBody records that from has delivered the body at s. It restarts the timeouts of the queries that are queued
// behind this one, and marks earlier queries as overtaken.
func (r *Replica) noteBody(from message.ReplicaID, s *slot, size int) {
	r.noteBodySize(size)

	// This is a copy, so the change to its turn below affects only the comparison with the other queries.
	answered := s.fetch
	if answered.tries == 0 {
		return // The body came before anybody was asked for it, so it says nothing about a source.
	}

	source := &r.peers[from]
	source.silences = 0
	r.fetching.fetched = s.n

	// After several queries there is no telling which of them the body answers, so only a first one is timed.
	if answered.tries == 1 && answered.source == int(from) {
		r.noteTransfer(size, r.tick-answered.askedAt)
	}

	// bodyTimeout allows for the longest recent wait. A faulty source can take as long as it likes, hence the cap.
	gap := min(r.tick-max(source.owesSince, answered.since), r.timeout())
	if size > smallBytes && gap >= r.recentGap() {
		r.fetching.gap = gap
		r.fetching.gapAt = r.tick
	}
	source.owesSince = r.tick

	// If another source has been asked since, the body answers a query that was abandoned too early. The sender's
	// outstanding queries are then all taken to be queued behind it.
	if answered.source != int(from) {
		answered.turn = 0
	}

	r.eachSlot(func(other *slot) {
		switch query := &other.fetch; {
		case other.missingBody.IsZero() || query.turn == 0 || query.source != int(from):
			// This source owes nothing here.
		case query.turn > answered.turn:
			query.at = r.tick + r.bodyTimeout(query)
		default:
			query.overtaken = true
		}
	})
}

// onBody accepts a body that this replica is missing. The digest proves that it is the right one.
func (r *Replica) onBody(from message.ReplicaID, m *message.Body) {
	n := m.Batch.Header.N
	s := r.peek(n)
	if s == nil || s.missingBody != m.Batch.Digest {
		// This may be the late answer to an abandoned query, from a source that is slow rather than dead.
		if r.missingBodies > 0 && len(m.Batch.Body) > smallBytes {
			r.noteDuplicate(from)
		}
		r.reject(from, Unsolicited, n)
		return
	}

	r.clearBodyMissing(s)
	r.noteBody(from, s, len(m.Batch.Body))
	s.addBody(m.Batch)

	// Three things may have been waiting for the body: the Prepare for a digest that a new view selected, the
	// acceptance of a batch for which f+1 others have sent Prepares, and the execution of a committed batch.
	if r.normal() && s.accepted && s.digest == m.Batch.Digest && !s.prepareOK {
		r.sendPrepare(s, true)
	}
	r.acceptOnAnyPrepares(s)
	r.tryExecute()
}
