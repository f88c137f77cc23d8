package consensus

import (
	"encoding/binary"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// notePeerVote records that a peer has voted. If the peer later starts empty, this shows that it has forgotten
// votes (storage.md section 5.6).
func (r *Replica) notePeerVote(from message.ReplicaID, v message.PQ) {
	p := &r.peers[from]

	// Only the first vote is recorded at once. The highest one is recorded with each stable checkpoint
	// (recordPeerVotes), which saves a record per message.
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

// sendStatusTo tells a peer what this replica has, so that the peer can resend the rest. If want is set, it asks for
// the peer's Status in return.
func (r *Replica) sendStatusTo(to int, want bool) {
	// A batch that is being executed may be firing the timers, and asking for another would leave no time for a rest.
	wantsBatch := r.probe.open || (r.wake.overdue && !r.isBusy())
	status := &message.Status{
		View:          r.view,
		Status:        r.status,
		H:             r.h,
		LastExecuted:  r.lastExec,
		LastCommitted: r.lastCommitted,

		// These let the peer find out whether it has forgotten any votes (ext_amnesia.go).
		SeenYou:           r.peers[to].hasVoted,
		HighestVote:       r.peers[to].highestVote,
		HighestViewChange: r.peers[to].highestViewChange,
		MayNotFound:       r.c.Invited && !r.takesPart(),

		Rejoins:    true,
		VCView:     r.views.asked,
		HasNewView: r.pendingNewView(r.views.asked) != nil,
		WantStatus: want,
		Probe:      wantsBatch && to == r.primary() && r.normal(),
		WallUS:     max(r.wallUS, 0),
		Patient:    r.isPatient() && r.takesPart(),
		LowDisk:    r.reportsLowDisk(),
		OwnDiskLow: r.wake.lowDisk,
		Stalled:    r.votesWithoutState() || r.stalledFor() > 0,

		Stopping:     r.stopping,
		SeenStopping: r.peers[to].status.Stopping,
	}

	for i := range r.views.held {
		if m := r.views.held[i].m; m != nil && m.NewView == r.views.asked {
			status.ViewChanges |= 1 << i
		}
	}

	// Position i describes the number lastCommitted+1+i, so a number without an entry still takes up its place.
	for i := uint64(0); i < message.StatusSpan && r.lastCommitted+1+i <= r.highest; i++ {
		status.Accepted = append(status.Accepted, 0)
		s := r.peek(r.lastCommitted + 1 + i)
		if s == nil {
			continue
		}
		if s.accepted {
			status.Accepted[i] = binary.BigEndian.Uint64(s.digest[:])
		}

		// Once a batch is committed, only its body matters, even if this replica has accepted another.
		hasCommittedBody := s.committed && s.missingBody.IsZero()
		hasAcceptedBody := !s.committed && s.accepted && s.body(s.digest) != nil
		status.HasBody |= bit(hasCommittedBody || hasAcceptedBody, i)
		status.Prepared |= bit(s.prepared, i)
		status.Committed |= bit(s.committed, i)
	}

	status.Stamp, status.Echo = r.peers[to].trip.Send(r.tick)
	r.send(to, status)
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

	sender := &r.peers[from]
	beginsToStop := m.Stopping && !sender.status.Stopping
	sender.status = *m
	r.measureRoundTrip(sender, m)

	// A Status also tells a replica that has just started whether it may vote. The check for forgotten votes comes
	// first, so that an answer that proves a loss cannot also let the replica resume.
	r.checkForgottenVotes(sender, m)
	switch {
	case r.status == message.Starting && r.restart.restored:
		// This replica votes again once a quorum, including itself, has answered.
		sender.answered = true
		answers := 1 + r.countPeers(func(p *peer) bool { return p.answered })
		if answers >= r.q && r.hasFirstState() {
			r.resumeVoting()
		}
	case r.status == message.Starting, r.restart.undecided:
		r.countStartAnswers(sender, m)
	case r.status == message.Learner:
		r.learnView()
	}

	// The rest is work on the peer's behalf, so it is rationed in case the peer is faulty.
	if !r.budget(from).Query() {
		return
	}

	// The answer does not ask for a Status in turn, or the exchange would go on for ever.
	confirmsStop := beginsToStop && sender.stops.Allow(r.tick, r.timers.second)
	if confirmsStop || (m.WantStatus && sender.statuses.Allow(r.tick, r.timers.poll/2)) {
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
		r.view = v
		r.views.asked = max(r.views.asked, v) // The view asked for never decreases (I14).
		r.event(Event{Kind: EvNewView, N: v})
	}
}

// resendMissing sends a peer the view changes, votes and proposals that it lacks according to its Status.
func (r *Replica) resendMissing(to message.ReplicaID, m *message.Status) {
	r.resendView(to, m)
	r.resendCheckpoints(to, m.H)
	if m.LastCommitted >= r.highest {
		return // This replica knows of no batch that the peer has yet to commit.
	}

	// Reports of committed batches count in any view, so they help even a peer that can no longer get the votes.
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
	p := &r.peers[to]

	// seen is the last tick whose messages the Status can reflect. An Echo of 0 wraps around, and so gives this tick.
	seen := min(m.Echo-1, r.tick)
	if r.tick < p.viewResendAt || seen < r.views.installed {
		return
	}

	// A peer that has asked for a later view than the current one could no longer install it.
	canFollow := m.View < r.view && m.VCView <= r.view
	switch {
	case r.normal() && canFollow && r.views.last != nil:
		if m.HasNewView && m.VCView == r.view {
			return // The peer has the new view, and will ask for any view changes that it lacks.
		}
		r.answer(to, 256+64*len(r.views.last.ViewChanges), r.views.last)
		r.forwardViewChanges(to, m, r.view, r.views.lastSet)

	case r.status == message.Changing && m.View < r.views.asked:
		r.resendHeldViewChanges(to, m, seen)
	}
}

// resendHeldViewChanges answers a peer's Status during a view change. seen is the last tick whose messages that Status
// can reflect.
func (r *Replica) resendHeldViewChanges(to message.ReplicaID, m *message.Status, seen uint64) {
	p := &r.peers[to]
	view := r.views.asked
	ownInterval := min(r.timers.statusEvery/2, r.busyInterval())

	// Each signer gets time to resend its own view change, which takes longer in a large cluster.
	wait := min(uint64(max(r.f, 1)-1)*r.c.RetryFirst, r.timeout()/2)

	var others []*message.ViewChange
	for _, held := range r.views.held {
		switch own := held.m == r.views.own; {
		case held.m == nil || held.m.NewView < view || held.at > seen:
			// The view change is missing, outdated, or too recent for the Status to show.
		case !own && held.at+wait <= seen:
			others = append(others, held.m)
		case held.at+1 == m.Echo:
			// The peer's Status reflects the very tick in which the view change was stored, and so may have just missed it.
		case own && m.HighestViewChange < view && p.ownResends.Allow(r.tick, ownInterval):
			// This one bypasses the budget, which a faulty replica's large view change could use up.
			r.send(int(to), held.m)
			p.viewResendAt = r.tick + r.ticksTo(int(to))
		}
	}

	r.forwardViewChanges(to, m, view, others)
}

// forwardViewChanges sends a peer this replica's share of the view changes in set, which are for the given view or a
// later one. It leaves out the peer's own, and those that its Status lists for that view.
func (r *Replica) forwardViewChanges(to message.ReplicaID, m *message.Status, view uint64, set []*message.ViewChange) {
	missing := slices.DeleteFunc(slices.Clone(set), func(vc *message.ViewChange) bool {
		listed := m.VCView == view && m.ViewChanges&(1<<vc.Replica) != 0
		return vc.Replica == to || listed
	})

	p := &r.peers[to]
	share := max(1, forwardsPerStatus/r.c.N)
	for i := range min(len(missing), share) {
		// If too many are missing, each replica starts at its own offset, and moves on with each one that it sends.
		// Otherwise the peer would get the same few from everybody.
		next := missing[i]
		if len(missing) > share {
			next = missing[(share*int(r.c.Self)+p.viewsResent)%len(missing)]
			p.viewsResent++
		}

		r.answer(to, viewChangeSize(next), next)
		p.viewResendAt = r.tick + r.ticksTo(int(to))
	}
}

// resendVotes resends the proposal and this replica's votes at one sequence number, which bit selects in the bitmaps
// of the peer's Status. Only durable votes are sent.
func (r *Replica) resendVotes(to message.ReplicaID, s *slot, m *message.Status, bit uint64) {
	const voteSize = 64 // This is the approximate size of a vote, in bytes.

	// The numbers up to max-s came from the new view, and have no proposals. A copy of a proposal has to wait for
	// RecStarted, just as the original does.
	mayPropose := s.n > r.maxS && r.isPrimary() && r.started <= r.durable
	if b := s.body(s.digest); b != nil && mayPropose && m.HasBody&bit == 0 {
		r.resendProposal(to, s, b, m)
	}

	// A Status does not say whose votes are missing, so each vote is resent until the peer has completed its phase.
	if m.Committed&bit != 0 {
		return
	}
	if s.prepareOK && m.Prepared&bit == 0 {
		r.answer(to, voteSize, &message.Prepare{View: r.view, N: s.n, Digest: s.digest})
	}
	if s.commitOK {
		r.answer(to, voteSize, &message.Commit{View: r.view, N: s.n, Digest: s.digest})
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

	// The wait runs from the last copy. The original left when this replica accepted its own proposal.
	last := resent{at: max(s.acceptedAt, 1) - 1}
	if s.resent != nil && s.resent[to].tries > 0 {
		last = s.resent[to]
	}

	p := &r.peers[to]
	since := last.at
	switch {
	case last.tries == 0 && (p.linkedAt > last.at || hasAcceptedAbove(m, s.n)):
		// The link has come up since, or a later proposal has arrived. Either way the original is probably lost, so
		// there is no transfer to wait for.
		size = 0
	case size > smallBytes && p.acked < s.n:
		// The proposal may be queued behind earlier ones. Their bytes count too, and each Prepare from the peer shows
		// that the queue is still moving.
		since = max(since, p.ackedAt)
		size += s.ahead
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
	// Accepted begins at LastCommitted+1, so the number n+1 has the index n-LastCommitted.
	above := m.Accepted[min(n-m.LastCommitted, uint64(len(m.Accepted))):]
	return slices.ContainsFunc(above, func(digest uint64) bool { return digest != 0 })
}
