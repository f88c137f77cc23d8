package consensus

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// This file implements how the next primary creates a new view, and how the other replicas verify and install it
// (OSDI '99 section 4.4; protocol.md section 7.6). paper_decide.go determines the content of a new view.

// pendingNewView is a new view that has not been installed yet, because its view changes are being fetched or its
// record is being synced.
type pendingNewView struct {
	m     *message.NewView
	set   []*message.ViewChange // set holds the view changes that m names, in order. Missing ones are nil.
	askAt uint64                // askAt is the tick at which to fetch the missing ones.
	next  int                   // next is the replica to ask next.

	// early holds the proposals for this view that arrived before it was installed, in order.
	early      []*message.PrePrepare
	earlyBytes int       // earlyBytes is the total size of their bodies.
	chosen     *decision // chosen is the decision once it has been verified, and nil until then.
}

// tryNewView creates and sends the new view if this replica is the primary of the view that it asked for. It needs
// view changes for exactly that view from a quorum, including its own.
func (r *Replica) tryNewView() {
	view := r.views.asked
	if r.status != message.Changing || r.primaryOf(view) != int(r.c.Self) || r.pendingNewView(view) != nil {
		return
	}

	// The message names its view changes by digest instead of carrying them. They can be large, and the backups usually
	// have them already.
	newView := &message.NewView{Epoch: r.c.Epoch, Replica: r.c.Self, Incarnation: r.c.Incarnation, View: view}
	var set []*message.ViewChange
	for i := range r.views.held {
		if held := &r.views.held[i]; held.m != nil && held.m.NewView == view {
			ref := message.ViewChangeRef{Replica: message.ReplicaID(i), Digest: held.digest}
			set = append(set, held.m)
			newView.ViewChanges = append(newView.ViewChanges, ref)
		}
	}

	// This replica's own view change is held only once it is durable.
	if own := r.views.held[r.c.Self].m; len(set) < r.q || own == nil || own.NewView != view {
		return
	}

	// A quorum is not always enough to decide, because a faulty replica's claims can leave a number open. Unless the
	// replica has halted, the next view change that arrives leads to another attempt.
	procedure := decider{c: &r.c, f: r.f, q: r.q, set: set}
	decided, err := r.haltOnConflict(procedure.decide())
	if err != nil {
		return
	}
	newView.DecisionDigest = decided.digest(r.c.Cluster)
	newView.Signature = r.sign(crypto.TagNewView, newView.AppendSigned(nil))

	// The message waits for its record. Otherwise a restart could make this replica announce a second, different new
	// view.
	pending := &pendingNewView{m: newView, set: set}
	r.views.pendingNewViews[r.c.Self] = pending
	if k, ok := r.persistNewView(pending, decided); ok {
		r.post(Send{To: Everyone, Msg: newView, After: k})
	}
}

// haltOnConflict passes the result of a decision through, but halts the replica if the view changes certify two
// different states at one number. That cannot happen with at most f faulty replicas.
func (r *Replica) haltOnConflict(x *decision, err error) (*decision, error) {
	if errors.Is(err, errTwoCertificates) {
		r.halt(fmt.Sprintf("%v: more than %d replicas are faulty", err, r.f))
	}
	return x, err
}

// admitNewView performs the checks on a new view that do not require its view changes.
func (r *Replica) admitNewView(m *message.NewView) Reason {
	switch {
	case !r.takesPart():
		return NotReady
	case int(m.Replica) != r.primaryOf(m.View) || m.Replica == r.c.Self:
		return NotPrimary
	case m.View <= r.view || m.View < r.views.asked:
		// Having asked for a view, this replica must never vote in a lower one, because its view change would not
		// report those votes.
		return WrongView
	case len(m.ViewChanges) < r.q || len(m.ViewChanges) > r.c.N ||
		slices.ContainsFunc(m.ViewChanges, func(v message.ViewChangeRef) bool { return !r.hasVote(v.Replica) }):
		return BadNewViewSet
	}

	// A new view that is being recorded keeps its place. Otherwise its signer could displace it, and then have a second
	// one recorded for the same view. After a restart, Q would hold two digests in that view (protocol.md section 15.2).
	if a := r.views.pendingNewViews[m.Replica]; a != nil && (a.m.View >= m.View || a.chosen != nil) {
		return StaleVote
	}

	return OK
}

// pendingNewView returns the pending new view with the given number, or nil. Only that view's primary can sign one.
func (r *Replica) pendingNewView(view uint64) *pendingNewView {
	if pending := r.views.pendingNewViews[r.primaryOf(view)]; pending != nil && pending.m.View == view {
		return pending
	}
	return nil
}

// dropPendingNewViews drops pending new views below view v.
func (r *Replica) dropPendingNewViews(v uint64) {
	for i, pending := range r.views.pendingNewViews {
		if pending != nil && pending.m.View < v {
			r.views.pendingNewViews[i] = nil
		}
	}
}

// onNewView starts to verify a new view. Its primary signed it, so any peer may deliver it.
func (r *Replica) onNewView(from message.ReplicaID, m *message.NewView) {
	if why := r.admitNewView(m); why != OK {
		// Correct peers resend new views, so a duplicate or an outdated one is not held against its sender.
		if why != StaleVote && why != WrongView {
			r.reject(from, why, m.View)
		}
		return
	}

	// The view changes must be exactly those that the primary used. A faulty replica may have sent a different one
	// here, so they are looked up by digest.
	pending := &pendingNewView{m: m, set: make([]*message.ViewChange, len(m.ViewChanges)), next: int(from)}
	for i, ref := range m.ViewChanges {
		pending.set[i] = r.findViewChange(ref)
	}

	// A signer that sends new views faster than the peers can answer must not cause a round of queries with each.
	if old := r.views.pendingNewViews[m.Replica]; old != nil && r.tick < old.askAt {
		pending.askAt = old.askAt
	} else {
		r.fetchMissingViewChanges(pending)
	}

	// Each signer has a place of its own, so a faulty one cannot displace a correct primary's new view.
	r.views.pendingNewViews[m.Replica] = pending
	r.verifyNewView(pending)
}

// addToPendingNewViews adds a view change to the pending new views that name it.
func (r *Replica) addToPendingNewViews(m *message.ViewChange, digest crypto.Digest) {
	ref := message.ViewChangeRef{Replica: m.Replica, Digest: digest}
	for _, pending := range r.views.pendingNewViews {
		if pending == nil || pending.chosen != nil {
			continue
		}

		if i := slices.Index(pending.m.ViewChanges, ref); i >= 0 && pending.set[i] == nil {
			pending.set[i] = m
			r.verifyNewView(pending)
		}
	}
}

// fetchViewChanges asks for the missing view changes of one pending new view per tick. The new views take turns,
// because a faulty primary can name view changes that do not exist.
func (r *Replica) fetchViewChanges() {
	for range r.views.pendingNewViews {
		r.views.lastFetched = (r.views.lastFetched + 1) % r.c.N
		pending := r.views.pendingNewViews[r.views.lastFetched]
		if pending != nil && pending.chosen == nil && r.tick >= pending.askAt {
			r.fetchMissingViewChanges(pending)
			return
		}
	}
}

// fetchMissingViewChanges asks one replica for the missing view changes: first the replica that delivered the new
// view, and a different one on each later call. Each replica starts its queries at a different view change. Faulty
// replicas may have sent large view changes only to the primary, whose budget lets it send just a few at a time.
// Staggering the queries spreads them among the backups, which can then serve each other.
func (r *Replica) fetchMissingViewChanges(pending *pendingNewView) {
	pending.askAt = r.tick + max(r.c.RetryFirst, r.ticksTo(pending.next))

	var missing []message.ViewChangeRef
	for i, ref := range pending.m.ViewChanges {
		if pending.set[i] == nil {
			missing = append(missing, ref)
		}
	}

	for i := range missing {
		ref := missing[(i+int(r.c.Self))%len(missing)]
		r.send(pending.next, &message.FetchViewChange{Ref: ref, View: pending.m.View})
	}
	pending.next = r.nextMember(pending.next)
}

// verifyNewView verifies a new view once all its view changes have arrived. They must lead to the decision that the
// primary signed.
func (r *Replica) verifyNewView(pending *pendingNewView) {
	// New views are recorded in ascending order, since a restart takes any other order for damage. An incomplete one
	// comes back here with each view change that it gains.
	if r.isPersistingAbove(pending.m.View) || slices.Contains(pending.set, nil) {
		return
	}

	// All view changes must be for this very view. One for an earlier view would hide what its sender has prepared
	// since, and the primary could use it to drop a committed batch.
	if slices.ContainsFunc(pending.set, func(m *message.ViewChange) bool { return m.NewView != pending.m.View }) {
		r.rejectNewView(pending.m)
		return
	}

	procedure := decider{c: &r.c, f: r.f, q: r.q, set: pending.set}
	decided, err := r.haltOnConflict(procedure.decideAs(pending.m.DecisionDigest))
	switch {
	case r.status == message.Halted:
		// The view changes hold conflicting certificates.
	case err != nil:
		// Even an undecided result is the primary's fault, because it claims to have decided from this very set.
		r.rejectNewView(pending.m)
	default:
		r.persistNewView(pending, decided)
	}
}

// rejectNewView rejects a new view. If this replica is waiting for that view, it accuses its primary.
func (r *Replica) rejectNewView(m *message.NewView) {
	r.views.pendingNewViews[m.Replica] = nil
	r.reject(m.Replica, BadNewViewSet, m.View)

	if r.status == message.Changing && m.View == r.views.asked {
		r.convict(BadNewView)
	}
}

// persistNewView records a new view, which is installed once the record is durable. It returns false if the new
// view's certificate proves that this replica has forgotten a vote, in which case the replica must not take part in
// any view.
func (r *Replica) persistNewView(pending *pendingNewView, decided *decision) (k PersistID, ok bool) {
	// The certificate is recorded first, so that the window has moved up to the chosen numbers by the time that the
	// view is installed.
	r.adoptCertificate(decided.certificate)
	if r.status == message.Learner {
		return 0, false
	}

	pending.chosen = decided
	k = r.record(Record{Kind: RecNewView, View: pending.m.View, Msg: pending.m, Set: pending.set})
	r.whenDurable(k, enterView, pending.m.View)
	return k, true
}

// keepEarlyProposal keeps a proposal for a pending new view until that view is installed. If there is no room, it
// drops the proposal, which the primary will resend in answer to a Status. It returns false if no such new view is
// pending.
func (r *Replica) keepEarlyProposal(from message.ReplicaID, m *message.PrePrepare) bool {
	pending := r.pendingNewView(m.View)
	if pending == nil || from != pending.m.Replica {
		return false
	}

	// The new view may not have been verified yet, and every replica can have one pending. Each therefore gets only a
	// share of window_bytes.
	maxBytes := r.c.WindowBytes / max(4, r.c.N)
	if len(pending.early) < r.c.Pipeline && pending.earlyBytes+len(m.Batch.Body) <= maxBytes {
		pending.early = append(pending.early, m)
		pending.earlyBytes += len(m.Batch.Body)
	}
	return true
}

// mayInstallNewView reports whether a recorded new view is still wanted. During its sync, this replica may have asked
// for a higher view, begun to record one, or become a learner.
func (r *Replica) mayInstallNewView(view uint64) bool {
	a := r.pendingNewView(view)
	superseded := a == nil || a.chosen == nil || view < r.views.asked || r.isPersistingAbove(view)
	return !superseded && r.takesPart()
}

// installNewView enters a view once the record of its NewView message is durable.
func (r *Replica) installNewView(view uint64) {
	if !r.mayInstallNewView(view) {
		return
	}
	pending := r.pendingNewView(view)
	decided := pending.chosen

	r.view = view
	r.views.asked = view
	r.maxS = decided.maxS
	r.grounds = grounds{}

	// The message and its view changes are kept for the peers that have missed them.
	r.views.last = pending.m
	r.views.lastSet = pending.set
	r.dropPendingNewViews(view + 1)

	// The new primary is judged from now on. Otherwise the requests that its predecessor left waiting could be overdue
	// at once.
	r.views.executed = r.lastExec
	r.views.installed = r.tick
	r.timers.servingSince = r.serviceTime()

	// Every number starts again as neither accepted nor prepared. P, Q and the bodies stay, because the next view
	// change needs them if this view fails too.
	r.freshBytes = 0
	r.acceptedUpTo = 0
	r.preparedUpTo = 0
	r.lazy.held = nil
	r.lazy.open = nil
	for i := range r.slots {
		r.slots[i].resetView()
	}

	r.setStatus(message.Normal, fmt.Sprintf("view %d, replica %d is primary", view, r.primary()))
	r.event(Event{Kind: EvNewView, N: view})
	r.resetAwaited()
	for i := range r.peers {
		r.peers[i].discounted = 0
	}

	// The new view stands in for the pre-prepares of all numbers up to max-s, and fresh proposals begin above them.
	for _, c := range decided.chosen {
		r.acceptSelected(c.n, c.digest)
	}
	r.lastProposed = decided.maxS

	// Backups ask for a probe's batch in their Status, but a primary has to schedule the batch for its own probe.
	r.probe.due = r.probe.open && r.isPrimary()
	r.requeuePending()

	// Replicas that installed the view sooner have already begun to vote and propose in it.
	r.processEarlyVotes()
	for _, m := range pending.early {
		r.onPrePrepare(pending.m.Replica, m)
	}

	// The peers answer the Status with whatever else this replica has missed in the view.
	r.timers.progressed(r.tick)
	r.sendStatus(false)
}

// resetAwaited stops waiting for the proposals of the previous view, so that only committed batches are still
// awaited. Otherwise this replica would abandon a view that simply has nothing to do.
func (r *Replica) resetAwaited() {
	r.awaited = max(r.lastCommitted, r.h)
	r.eachSlot(func(s *slot) {
		if s.committed {
			r.awaited = max(r.awaited, s.n)
		}
	})
}

// isPersistingAbove reports whether the record of a higher view is being synced.
func (r *Replica) isPersistingAbove(view uint64) bool {
	return slices.ContainsFunc(r.views.pendingNewViews, func(pending *pendingNewView) bool {
		return pending != nil && pending.chosen != nil && pending.m.View > view
	})
}

// acceptSelected accepts the digest that the new view chose at n. The replica prepares it again even if it has
// already executed it, since others may need the vote.
//
// If a different digest is committed at n, the replica casts no vote there and carries on. This does not prove that
// more than f replicas are faulty. A faulty primary can sign two new views for the same view, one of which ends
// below n, and the replicas that installed that one may have committed a fresh batch at n.
func (r *Replica) acceptSelected(n uint64, d crypto.Digest) {
	if !r.inWindow(n) {
		return // This replica's stable checkpoint may be higher than that of the new view.
	}

	s := r.slot(n)
	if s.accepted {
		return // It was accepted before a restart.
	}
	if s.committed && s.committedDigest != d {
		r.event(Event{Kind: EvEquivocation, Replica: message.ReplicaID(r.primary()), N: n})
		return
	}

	s.accepted = true
	s.digest = d
	s.addToQ(d, r.view, false)
	r.highest = max(r.highest, n)
	r.awaited = max(r.awaited, n)

	// A Prepare promises that its sender holds the body. If the body has to be fetched, onBody sends the vote.
	if r.requireBody(s, d) {
		r.sendPrepare(s, true)
	}
}

// processEarlyVotes applies the votes for this view that came before it was installed.
func (r *Replica) processEarlyVotes() {
	r.eachSlot(func(s *slot) {
		r.tryPrepared(s)
		r.acceptOnAnyPrepares(s)
	})
}
