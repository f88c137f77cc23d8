package consensus

import (
	"encoding/binary"
	"slices"

	"github.com/pbft-go/pbft/server/message"
)

// notePeerVote records that a peer has voted. If the peer later starts empty, this shows that it has forgotten
// votes (storage.md section 5.6).
func (r *Replica) notePeerVote(from message.ReplicaID, v message.PQ) {
	p := &r.peers[from]
	if !p.hasVoted {
		p.hasVoted = true
		r.record(Record{Kind: RecSeen, Replica: from})
	}
	if v.View > p.highestVote.View || (v.View == p.highestVote.View && v.N > p.highestVote.N) {
		p.highestVote = v
	}
}

// sendStatus sends Status to every peer. If want is set, it asks for theirs in return.
func (r *Replica) sendStatus(want bool) {
	for i := range r.c.N {
		if i != int(r.c.Self) {
			r.sendStatusTo(i, want)
		}
	}
}

func (r *Replica) sendStatusTo(to int, want bool) {
	s := &message.Status{
		View: r.view, Status: r.status, H: r.h, LastExecuted: r.lastExec, LastCommitted: r.lastCommitted,
		SeenYou: r.mayHaveSeen(to), HighestVote: r.peers[to].highestVote, HighestViewChange: r.peers[to].highestViewChange,
		Rejoins: true, VCView: r.views.asked, HasNewView: r.pendingNewView(r.views.asked) != nil, WantStatus: want,
		Probe: (r.probe.open || r.wake.overdue) && to == r.primary() && r.normal(), WallUS: max(r.wallUS, 0),
		Patient: r.isPatient() && r.takesPart(),
	}
	for i := range r.views.held {
		if m := r.views.held[i].m; m != nil && m.NewView == r.views.asked {
			s.ViewChanges |= 1 << i
		}
	}
	for i := uint64(0); i < message.StatusSpan && r.lastCommitted+1+i <= r.highest; i++ {
		s.Accepted = append(s.Accepted, 0)
		e := r.peek(r.lastCommitted + 1 + i)
		if e == nil {
			continue
		}
		if e.accepted {
			s.Accepted[i] = binary.BigEndian.Uint64(e.digest[:])
		}
		hasBody := (e.committed && e.missingBody.IsZero()) || (!e.committed && e.accepted && e.body(e.digest) != nil)
		s.HasBody |= bit(hasBody, i)
		s.Prepared |= bit(e.prepared, i)
		s.Committed |= bit(e.committed, i)
	}
	s.Stamp, s.Echo = r.peers[to].trip.Send(r.tick)
	r.send(to, s)
}

// bit returns 1<<i if flag is set, and 0 otherwise.
func bit(flag bool, i uint64) uint64 {
	if flag {
		return 1 << i
	}
	return 0
}

// onStatus answers with the messages that the peer lacks, within its budget.
func (r *Replica) onStatus(from message.ReplicaID, m *message.Status) {
	if len(m.Accepted) > message.StatusSpan {
		r.reject(from, TooLarge, 0)
		return
	}
	p := &r.peers[from]
	p.status = *m
	r.measureRoundTrip(p, m)
	r.checkForgottenVotes(p, m)
	switch {
	case r.status == message.Starting && r.restart.restored:
		p.answered = true // This replica votes again once a quorum, including itself, has answered.
		if 1+r.countPeers(func(p *peer) bool { return p.answered }) >= r.q && r.hasFirstState() {
			r.resumeVoting()
		}
	case r.status == message.Starting, r.restart.undecided:
		r.countStartAnswers(p, m)
	case r.status == message.Learner:
		r.learnView()
	}
	if !r.budget(from).Query() {
		return
	}
	if m.WantStatus && p.statuses.Allow(r.tick, r.timers.poll/2) {
		r.sendStatusTo(int(from), false)
	}
	if m.Probe && m.View == r.view && r.normal() && r.isPrimary() {
		r.scheduleProbeBatch()
	}
	r.exchangeCertificates(from, m.H)
	if r.takesPart() {
		r.resendMissing(from, m)
	}
}

// learnView moves a learner to the highest view that f+1 others, and thus at least one correct replica, have
// reached. The learner does not vote in that view.
func (r *Replica) learnView() {
	views := make([]uint64, 0, len(r.members))
	for _, i := range r.members {
		views = append(views, r.peers[i].status.View)
	}
	if v := r.reachedByFPlus1(views); v > r.view {
		r.view, r.views.asked = v, max(r.views.asked, v) // The view asked for never decreases (I14).
		r.event(Event{Kind: EvNewView, N: v})
	}
}

// resendMissing sends a peer the view changes, votes and proposals that it lacks according to its Status.
func (r *Replica) resendMissing(to message.ReplicaID, m *message.Status) {
	r.resendView(to, m)
	r.resendCheckpoints(to, m.H)
	if m.LastCommitted >= r.highest {
		return
	}
	first := m.LastCommitted + 1
	last := first + message.StatusSpan - 1
	r.sendCommitted(to, first, last, m.Committed)
	if m.View != r.view || !r.normal() {
		return // Only votes of a view that both replicas are still in are resent.
	}
	for n := max(first, r.h+1); n <= min(last, r.highest); n++ {
		if s := r.peek(n); s != nil && s.accepted {
			r.resendVotes(to, s, m, uint64(1)<<(n-first))
		}
	}
}

// forwardsPerStatus is about how many view changes all peers together send in answer to one Status. If each peer sent
// all the missing ones, the traffic would grow with the cube of N.
const forwardsPerStatus = 42

// resendView sends the NewView of the current view to a peer in a lower view. During a view change, it sends the
// view changes that the peer lacks. It leaves out whatever may still have been in transit when the Status was sent,
// because duplicates would delay a busy peer further, and so cause more duplicates.
func (r *Replica) resendView(to message.ReplicaID, m *message.Status) {
	// seen is the last tick whose messages the Status can reflect. An Echo of 0 wraps around, and so gives this tick.
	p := &r.peers[to]
	seen := min(m.Echo-1, r.tick)
	if r.tick < p.viewResendAt || seen < r.views.installed {
		return
	}
	w := r.view
	set := r.views.lastSet
	switch {
	case r.normal() && m.View < r.view && m.VCView <= r.view && r.views.last != nil:
		if m.HasNewView && m.VCView == r.view {
			return // The peer has the new view, and will ask for any view changes that it lacks.
		}
		r.answer(to, 256+64*len(r.views.last.ViewChanges), r.views.last)
	case r.status == message.Changing && m.View < r.views.asked:
		w = r.views.asked
		set = nil
		// Each signer gets time to resend its own view change, which takes longer in a large cluster.
		wait := min(uint64(max(r.f, 1)-1)*r.c.RetryFirst, r.timeout()/2)
		for _, h := range r.views.held {
			switch own := h.m == r.views.own; {
			case h.m == nil || h.m.NewView < w || h.at > seen:
			case !own && h.at+wait <= seen:
				set = append(set, h.m)
			case h.at+1 == m.Echo: // The Status that the peer has echoed may have left earlier in the same tick.
			case own && m.HighestViewChange < w && p.ownResends.Allow(r.tick, min(r.timers.statusEvery/2, r.busyInterval())):
				r.send(int(to), h.m) // It bypasses the budget, which a faulty replica's large view change could use up.
				p.viewResendAt = r.tick + r.ticksTo(int(to))
			}
		}
	default:
		return
	}
	set = slices.DeleteFunc(slices.Clone(set), func(vc *message.ViewChange) bool {
		return vc.Replica == to || (m.VCView == w && m.ViewChanges&(1<<vc.Replica) != 0)
	})
	most := max(1, forwardsPerStatus/r.c.N)
	for i := range min(len(set), most) {
		if len(set) > most {
			i = (most*int(r.c.Self) + p.viewsResent) % len(set)
			p.viewsResent++
		}
		r.answer(to, viewChangeSize(set[i]), set[i])
		p.viewResendAt = r.tick + r.ticksTo(int(to))
	}
}

// resendVotes resends the proposal and this replica's votes at one sequence number. Only durable votes are sent.
func (r *Replica) resendVotes(to message.ReplicaID, s *slot, m *message.Status, bit uint64) {
	const vote = 64 // This is the approximate size of a vote, in bytes.
	if b := s.body(s.digest); b != nil && s.n > r.maxS && r.isPrimary() && m.HasBody&bit == 0 && r.started <= r.durable {
		r.resendProposal(to, s, b, m)
	}
	if m.Committed&bit != 0 {
		return
	}
	if s.prepareOK && m.Prepared&bit == 0 {
		r.answer(to, vote, &message.Prepare{View: r.view, N: s.n, Digest: s.digest})
	}
	if s.commitOK {
		r.answer(to, vote, &message.Commit{View: r.view, N: s.n, Digest: s.digest})
	}
}

// resent records when a proposal was last resent to a peer, and how many times it has been resent.
type resent struct {
	at    uint64
	tries uint
}

// resendProposal resends a proposal that is missing from a peer's Status, if it appears to be lost. A Status does
// not reflect messages that are still in transit, so the absence alone is not evidence of loss.
func (r *Replica) resendProposal(to message.ReplicaID, s *slot, b *message.Batch, m *message.Status) {
	size := len(b.Body)
	if s.committed && size > smallBytes {
		return // The peer learns of the batch from Committed, and fetches the body at its own pace.
	}
	last := resent{at: max(s.acceptedAt, 1) - 1}
	if s.resent != nil && s.resent[to].tries > 0 {
		last = s.resent[to]
	}
	p := &r.peers[to]
	since := last.at
	switch {
	case last.tries == 0 && (p.linkedAt > last.at || hasAcceptedAbove(m, s.n)):
		size = 0 // It was lost when the link went down, or a later proposal has arrived.
	case size > smallBytes && p.acked < s.n:
		since, size = max(since, p.ackedAt), size+s.ahead // It is queued behind earlier proposals.
	}
	if r.tick < since+r.lossTimeout(int(to), size, last.tries) || !r.budget(to).Spend(len(b.Body)) {
		return
	}
	if s.resent == nil {
		s.resent = make([]resent, r.c.N)
	}
	s.resent[to] = resent{at: r.tick, tries: last.tries + 1}
	r.send(int(to), &message.PrePrepare{View: r.view, Batch: b})
}

// hasAcceptedAbove reports whether a Status shows an accepted proposal above the number n.
func hasAcceptedAbove(m *message.Status, n uint64) bool {
	above := m.Accepted[min(n-m.LastCommitted, uint64(len(m.Accepted))):]
	return slices.ContainsFunc(above, func(digest uint64) bool { return digest != 0 })
}
