package consensus

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/message"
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
	w := r.views.asked
	if r.status != message.Changing || r.primaryOf(w) != int(r.c.Self) || r.pendingNewView(w) != nil {
		return
	}
	nv := &message.NewView{Epoch: r.c.Epoch, Replica: r.c.Self, Incarnation: r.c.Incarnation, View: w}
	var set []*message.ViewChange
	for i := range r.views.held {
		if h := &r.views.held[i]; h.m != nil && h.m.NewView == w {
			set = append(set, h.m)
			nv.ViewChanges = append(nv.ViewChanges, message.ViewChangeRef{Replica: message.ReplicaID(i), Digest: h.digest})
		}
	}
	if own := r.views.held[r.c.Self].m; len(set) < r.q || own == nil || own.NewView != w {
		return
	}
	x, err := r.haltOnConflict((&decider{c: &r.c, f: r.f, q: r.q, set: set}).decide())
	if err != nil {
		return // More view changes will come, or the replica has halted.
	}
	nv.DecisionDigest = x.digest(r.c.Cluster)
	nv.Signature = r.sign(crypto.TagNewView, nv.AppendSigned(nil))
	a := &pendingNewView{m: nv, set: set}
	r.views.pendingNewViews[r.c.Self] = a
	if k, ok := r.persistNewView(a, x); ok {
		r.post(Send{To: Everyone, Msg: nv, After: k})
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

// pendingNewView returns the pending new view for view v, or nil. Only the primary of v can sign one.
func (r *Replica) pendingNewView(v uint64) *pendingNewView {
	if a := r.views.pendingNewViews[r.primaryOf(v)]; a != nil && a.m.View == v {
		return a
	}
	return nil
}

// dropPendingNewViews drops pending new views below view v.
func (r *Replica) dropPendingNewViews(v uint64) {
	for i, a := range r.views.pendingNewViews {
		if a != nil && a.m.View < v {
			r.views.pendingNewViews[i] = nil
		}
	}
}

// onNewView starts to verify a new view. Its primary signed it, so any peer may deliver it.
func (r *Replica) onNewView(from message.ReplicaID, m *message.NewView) {
	if why := r.admitNewView(m); why != OK {
		if why != StaleVote && why != WrongView {
			r.reject(from, why, m.View)
		}
		return
	}
	a := &pendingNewView{m: m, set: make([]*message.ViewChange, len(m.ViewChanges)), next: int(from)}
	for i, ref := range m.ViewChanges {
		a.set[i] = r.findViewChange(ref)
	}
	if old := r.views.pendingNewViews[m.Replica]; old != nil && r.tick < old.askAt {
		a.askAt = old.askAt // The signer is sending new views faster than the peers can answer fetches.
	} else {
		r.fetchMissingViewChanges(a)
	}
	r.views.pendingNewViews[m.Replica] = a
	r.verifyNewView(a)
}

// addToPendingNewViews adds a view change to the pending new views that name it.
func (r *Replica) addToPendingNewViews(m *message.ViewChange, digest crypto.Digest) {
	ref := message.ViewChangeRef{Replica: m.Replica, Digest: digest}
	for _, a := range r.views.pendingNewViews {
		if a == nil || a.chosen != nil {
			continue
		}
		if i := slices.Index(a.m.ViewChanges, ref); i >= 0 && a.set[i] == nil {
			a.set[i] = m
			r.verifyNewView(a)
		}
	}
}

// fetchViewChanges asks for the missing view changes of one pending new view per tick. The new views take turns,
// because a faulty primary can name view changes that do not exist.
func (r *Replica) fetchViewChanges() {
	for range r.views.pendingNewViews {
		r.views.lastFetched = (r.views.lastFetched + 1) % r.c.N
		if a := r.views.pendingNewViews[r.views.lastFetched]; a != nil && a.chosen == nil && r.tick >= a.askAt {
			r.fetchMissingViewChanges(a)
			return
		}
	}
}

// fetchMissingViewChanges asks one replica for the missing view changes: first the replica that delivered the new
// view, and a different one on each later call. Each replica starts its queries at a different view change. Faulty
// replicas may have sent large view changes only to the primary, whose budget lets it send just a few at a time.
// Staggering the queries spreads them among the backups, which can then serve each other.
func (r *Replica) fetchMissingViewChanges(a *pendingNewView) {
	a.askAt = r.tick + max(r.c.RetryFirst, r.ticksTo(a.next))
	var missing []message.ViewChangeRef
	for i, ref := range a.m.ViewChanges {
		if a.set[i] == nil {
			missing = append(missing, ref)
		}
	}
	for i := range missing {
		ref := missing[(i+int(r.c.Self))%len(missing)]
		r.send(a.next, &message.FetchViewChange{Ref: ref, View: a.m.View})
	}
	a.next = r.nextMember(a.next)
}

// verifyNewView verifies a new view once all its view changes have arrived. They must lead to the decision that the
// primary signed.
func (r *Replica) verifyNewView(a *pendingNewView) {
	if r.isPersistingAbove(a.m.View) || slices.Contains(a.set, nil) {
		return // Only complete new views are recorded, and only in ascending order.
	}
	if slices.ContainsFunc(a.set, func(m *message.ViewChange) bool { return m.NewView != a.m.View }) {
		r.rejectNewView(a.m)
		return
	}
	x, err := r.haltOnConflict((&decider{c: &r.c, f: r.f, q: r.q, set: a.set}).decideAs(a.m.DecisionDigest))
	switch {
	case r.status == message.Halted:
	case err != nil:
		r.rejectNewView(a.m)
	default:
		r.persistNewView(a, x)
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
func (r *Replica) persistNewView(a *pendingNewView, x *decision) (k PersistID, ok bool) {
	r.adoptCertificate(x.certificate) // Record this first, so that the window contains the chosen numbers.
	if r.status == message.Learner {
		return 0, false
	}
	a.chosen = x
	k = r.record(Record{Kind: RecNewView, View: a.m.View, Msg: a.m, Set: a.set})
	r.whenDurable(k, enterView, a.m.View)
	return k, true
}

// keepEarlyProposal keeps a proposal for a pending new view until that view is installed. If there is no room, it
// drops the proposal, which the primary will resend in answer to a Status. It returns false if no such new view is
// pending.
func (r *Replica) keepEarlyProposal(from message.ReplicaID, m *message.PrePrepare) bool {
	a := r.pendingNewView(m.View)
	if a == nil || from != a.m.Replica {
		return false
	}
	if len(a.early) < r.c.Pipeline && a.earlyBytes+len(m.Batch.Body) <= r.c.WindowBytes/max(4, r.c.N) {
		a.early = append(a.early, m)
		a.earlyBytes += len(m.Batch.Body)
	}
	return true
}

// installNewView enters a view once the record of its NewView message is durable.
func (r *Replica) installNewView(view uint64) {
	a := r.pendingNewView(view)
	if a == nil || a.chosen == nil || view < r.views.asked || r.isPersistingAbove(view) || !r.takesPart() {
		return // A higher view has been requested or is about to be installed, or this replica is now a learner.
	}
	x := a.chosen
	r.view = view
	r.views.asked = view
	r.maxS = x.maxS
	r.grounds = grounds{}
	r.views.last = a.m
	r.views.lastSet = a.set
	r.dropPendingNewViews(view + 1)
	r.views.executed, r.views.installed, r.timers.servingSince = r.lastExec, r.tick, r.serviceTime()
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
	for _, c := range x.chosen {
		r.acceptSelected(c.n, c.digest)
	}
	r.lastProposed = x.maxS
	r.probe.due = r.probe.open && r.isPrimary() // No Status brings a primary its own probe.
	r.requeuePending()
	r.processEarlyVotes()
	for _, m := range a.early {
		r.onPrePrepare(a.m.Replica, m)
	}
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
	return slices.ContainsFunc(r.views.pendingNewViews, func(a *pendingNewView) bool {
		return a != nil && a.chosen != nil && a.m.View > view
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
		return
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
