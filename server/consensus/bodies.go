package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/message"
)

// How a replica fetches the bodies that it lacks (docs/protocol.md section 8.1).
//
// A source answers in the order of the questions, so a body is late only if the source has been
// silent for too long, or has sent one that was asked for later. Each source has a window of open
// questions, which keeps its link busy without filling its queue.

const (
	// fetchWindow is about how many bytes of bodies one source may owe.
	fetchWindow = 1 << 20
	// Only one in firstExpiries of the questions to a silent source is given up at first. If the
	// bodies are only larger than expected, or the link has stalled, all would otherwise come twice.
	firstExpiries = 8
)

// bodyFetch is the state of the search for one missing body.
type bodyFetch struct {
	since   uint64 // since is the tick at which the body was first missed.
	at      uint64 // at is the tick at which to ask, or to give the open question up.
	askedAt uint64 // askedAt is the tick of the last question.
	next    int    // next counts the replicas that were tried or passed over.
	tries   uint   // tries is the number of questions so far.
	source  int    // source is the replica that was asked last.
	turn    uint64 // turn orders the open questions; it is 0 if there is none.

	overtaken bool // overtaken reports that the source has answered a later question.
}

// fetching is what the searches have in common.
type fetching struct {
	turns      uint64 // turns is the number of questions so far.
	gap        uint64 // gap is the longest recent wait for a source's next body, in ticks.
	gapAt      uint64 // gapAt is the tick at which it ended.
	proposal   uint64 // proposal is the number of the last proposal that came from the primary.
	proposalAt uint64 // proposalAt is the tick at which it came.
	fetched    uint64 // fetched is the number of the last body that came from another replica instead.
}

// hasBody reports whether the body of d is at s. The null batch has none.
func (r *Replica) hasBody(s *slot, d crypto.Digest) bool {
	return s.body(d) != nil || d == r.nullDigest(s.n)
}

// requireBody does the same, and has a missing body fetched. Above h that begins only after a while,
// since most bodies are in flight already. That does not hold for a rejected proposal: it is not
// sent again by itself. Nor does it while the primary leaves this replica out, whose vote may be needed.
func (r *Replica) requireBody(s *slot, d crypto.Digest) bool {
	if has := r.hasBody(s, d); has || s.missingBody == d {
		return has
	}
	if s.missingBody.IsZero() {
		r.missingBodies++
	}
	s.missingBody, s.fetch = d, bodyFetch{since: r.tick, at: r.tick, next: s.fetch.next}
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

// isProposalOnItsWay reports whether the missing body at s is probably still in the primary's
// queue: the proposals before it are arriving, and none after it has. Votes overtake large proposals,
// so a replica with a slow link always knows of some that it lacks.
func (r *Replica) isProposalOnItsWay(s *slot) bool {
	x := &r.fetching
	expected := s.n > max(r.h, r.maxS, x.proposal) && s.rejected != s.missingBody
	if s.fetch.tries > 0 || !expected || !r.normal() || r.bodySize <= smallBytes {
		return false
	}
	wait := r.c.RetryFirst + min(r.transferTime(r.bodySize), r.timeout()/4)
	// A faulty primary can let them trickle, so that holds only for a while if the others need this replica.
	needed := !s.committed || r.lastCommitted >= r.h+2*r.c.Interval
	return r.tick < max(x.proposalAt, s.fetch.since)+wait && (!needed || r.tick < s.fetch.since+r.timeout())
}

// sourceLoad is the state of one source during a call of fetchBodies.
type sourceLoad struct {
	open    int // open is the number of its open questions.
	expired int // expired is the number of those that were given up in this call.
	ask     []crypto.Digest
}

// fetchBodies asks for the missing bodies, by rising number. It asks one replica at a time for each.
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

// isOfUse reports whether the missing body at s is needed now. A replica that is behind needs its
// link for the state, or for the batches below h. A state may also come to cover those above h, so
// it fetches them only to vote.
func (r *Replica) isOfUse(s *slot) bool {
	if s.n <= r.h {
		return s.n > r.catchUp.installing
	}
	return r.execSent >= r.h || !s.committed || s.accepted
}

// checkQuestion gives the open question at s up if it is late, and counts it otherwise.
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

// sourceWindow returns how many questions may be open at one source.
func (r *Replica) sourceWindow() int {
	return min(max(fetchWindow/r.expectedBodySize(), 1), message.MaxFetch)
}

// askForBody asks the next source that has room for the body at s: first those that prepared or
// committed it, then the others.
func (r *Replica) askForBody(s *slot, sources []sourceLoad) {
	f := &s.fetch
	window := r.sourceWindow()
	for next := f.next; next < max(f.next, r.c.N)+r.c.N; next++ {
		i := (int(r.c.Self) + 1 + next) % r.c.N
		p := &r.peers[i]
		if i == int(r.c.Self) || !p.votes || next < r.c.N && !s.hasVouched(i) {
			continue
		}
		if sources[i].open >= max(window>>(2*p.silences), 1) || f.tries > 0 && i == f.source {
			continue
		}
		r.fetching.turns++
		f.next, f.source, f.turn, f.overtaken = next+1, i, r.fetching.turns, false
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

// hasVouched reports whether a replica has voted for the missing body, or reported it as committed.
func (s *slot) hasVouched(i int) bool {
	d := s.missingBody
	return s.prepares[i].digest == d || s.commits[i].digest == d || s.reportedCommitted[i] == d
}

// bodyTimeout returns how long the source of an open question may be silent. It doubles each time
// that all sources have been tried. In the first round it is so short that f faulty sources do not
// cost the view.
func (r *Replica) bodyTimeout(f *bodyFetch) uint64 {
	round := min((f.tries-1)/uint(max(len(r.members)-1, 1)), maxDoublings)
	rtt := r.ticksTo(f.source) * 3 / 2
	transfer := 2 * r.recentGap()
	switch {
	case r.lastExec >= r.h:
		transfer = max(transfer, r.transferTime(r.bodySize))
	case r.fetching.gapAt == 0: // this replica lags, and has not measured its sources yet
		transfer = r.transferTime(r.expectedBodySize())
	}
	transfer = min(transfer, r.timeout()/2/uint64(r.f+1)) << min(round, 4)
	return max(rtt, transfer, min(r.c.RetryFirst<<(round/2), r.busyInterval()))
}

// recentGap returns the longest recent wait for a source's next large body. It halves with each timeout.
func (r *Replica) recentGap() uint64 {
	return r.fetching.gap >> ((r.tick - r.fetching.gapAt) / r.timeout())
}

// noteDuplicate gives a source more time that is busy with questions which were given up. Otherwise its
// open ones would expire too, and so on. A faulty source can pretend that, so the time is limited, and
// there is none for a body that this replica's vote waits for.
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

// noteBody restarts the timeouts of the questions that wait behind the one at s, which a source
// has answered.
func (r *Replica) noteBody(from message.ReplicaID, s *slot, size int) {
	r.noteBodySize(size)
	p, x, f := &r.peers[from], &r.fetching, s.fetch
	if f.tries == 0 {
		return
	}
	p.silences, x.fetched = 0, s.n
	if gap := min(r.tick-max(p.owesSince, f.since), r.timeout()); size > smallBytes && gap >= r.recentGap() {
		x.gap, x.gapAt = gap, r.tick
	}
	p.owesSince = r.tick
	if f.source != int(from) {
		f.turn = 0 // the answer was given up too early, so the source is still before all its open questions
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

// onBody accepts a body that was asked for. Its digest proves that it is the right one.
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
