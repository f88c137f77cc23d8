package consensus

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// This file decides when a replica asks for a view change, and builds the request (OSDI '99 section 4.4;
// protocol.md section 7). paper_newview.go and paper_decide.go handle what follows from a quorum of view changes.

// suspect abandons the current view and asks for the next one. Only an acting primary may do that on its own.
func (r *Replica) suspect(why Cause) { r.changeView(r.view+1, why) }

// changeView asks for view w. From then on this replica never votes in a view below w. Only a new view for w or
// later lets it vote again.
func (r *Replica) changeView(w uint64, why Cause) {
	if w <= max(r.view, r.views.asked) || !r.takesPart() || r.c.N == 1 {
		return
	}

	// These steps judge the view that is ending, so they must run while its status and grounds are still in place.
	if why == Joined {
		why = r.causeOfJoining()
	}
	r.increaseTimeout(why)
	r.noteDeposed(why)

	// The cluster may be idle, so ask the next primary for an empty batch. Views without any batch would double the
	// timeout, and fill the log with records that no checkpoint releases.
	if why == Gone {
		r.probe.open = true
	}

	r.views.asked = w
	r.grounds = grounds{}
	r.setStatus(message.Changing, fmt.Sprintf("asked for view %d: %s", w, why))
	r.event(Event{Kind: EvViewChange, N: w, Cause: why})

	// The promise not to vote below w also covers the votes that are still waiting for a sync, and the new views that
	// have yet to be installed.
	r.out.LiveGen = w + 1
	r.dropPendingNewViews(w)

	// The view change waits for its record. Otherwise a restart could return this replica to the old view, where it
	// would cast votes that its view change does not report.
	m := r.makeViewChange(w)
	r.views.own = m
	k := r.record(Record{Kind: RecViewChange, View: w, Msg: m})
	r.whenDurable(k, countViewChange, w)
	r.post(Send{To: Everyone, Msg: m, After: k})

	// The next primary can do nothing until a quorum has asked for its view, so its deadline is not armed before then
	// (armNewViewTimer). Meanwhile, frequent Status messages repair the loss of view changes.
	r.timers.newView = 0
	r.timers.statusEvery = r.retransmitAfter()
}

// makeViewChange builds the view change for w. It contains the stable certificate and, for each number above that
// checkpoint, what this replica prepared (P) and pre-prepared (Q). Entries are added to P and Q before their votes
// are sent, and their records precede the record of the view change.
func (r *Replica) makeViewChange(w uint64) *message.ViewChange {
	// The certificate may be ahead of h while it is being synced. It can be used all the same, because its record
	// precedes that of the view change.
	proof := r.ckpt.stable
	m := &message.ViewChange{
		Epoch:       r.c.Epoch,
		Replica:     r.c.Self,
		Incarnation: r.c.Incarnation,
		NewView:     w,
		H:           proof.N(),
		Certificate: *proof,
	}

	for n := m.H + 1; n <= m.H+r.c.Window; n++ {
		s := r.peek(n)
		if s == nil {
			continue
		}

		if s.p.N != 0 {
			m.P = append(m.P, s.p)
		}

		// The log holds a number's digests in the order of their arrival, but a view change is valid only if they are
		// sorted.
		first := len(m.Q)
		for _, e := range s.q {
			m.Q = append(m.Q, message.PQ{N: n, Digest: e.digest, View: e.view})
		}
		slices.SortFunc(m.Q[first:], byDigest)
	}

	m.Signature = r.sign(crypto.TagViewChange, m.AppendSigned(nil))
	return m
}

// countOwnViewChange counts this replica's view change for w, now that its record is durable.
func (r *Replica) countOwnViewChange(w uint64) {
	// During the sync, this replica may have installed the view or asked for a later one.
	if r.views.asked == w && r.status == message.Changing {
		r.storeViewChange(r.views.own, r.views.own.Digest(r.c.Cluster))
	}
}

// onViewChange handles a view change. It is signed and the transport has verified it, so any peer may deliver it.
func (r *Replica) onViewChange(from message.ReplicaID, m *message.ViewChange) {
	if !r.hasVote(m.Replica) || m.Replica == r.c.Self {
		r.reject(from, FromSelf, m.NewView)
		return
	}

	// The next Status tells the signer that its view change has arrived. That ends its retransmissions, and lets it
	// notice if a restart has made it forget the view change.
	if m.Replica == from {
		r.notePeerVote(from, message.PQ{})
		r.peers[from].highestViewChange = max(r.peers[from].highestViewChange, m.NewView)
	}

	// A pending new view may name this view change even if it is not the one to keep, because its signer has moved on
	// or has signed two.
	digest := m.Digest(r.c.Cluster) // Compute this only once, since it hashes up to a megabyte.
	r.addToPendingNewViews(m, digest)

	// Keeping only each signer's highest view bounds the memory that a faulty one can take.
	old := r.views.held[m.Replica].m
	isNewest := old == nil || old.NewView < m.NewView
	if m.NewView > r.view && isNewest {
		r.storeViewChange(m, digest)
	}
}

// storeViewChange stores a view change and acts on it.
func (r *Replica) storeViewChange(m *message.ViewChange, digest crypto.Digest) {
	r.views.held[m.Replica] = heldViewChange{m: m, digest: digest, at: r.tick}

	// A peer's view change can make this replica leave its view in three ways: the peer is the primary, it is one of
	// f+1 that have left, or it completes a quorum of accusers (protocol.md section 7.2).
	if m.Replica != r.c.Self {
		r.followAbdication(m)
		r.joinViewChange()
		r.weighAccusations()
	}

	// Any view change, including this replica's own, may complete the quorum for the awaited view.
	r.armNewViewTimer()
	r.tryNewView()
}

// processHeldViewChanges acts on the view changes that arrived while this replica was not voting.
func (r *Replica) processHeldViewChanges() {
	for i := range r.views.held {
		if m := r.views.held[i].m; m != nil && i != int(r.c.Self) {
			r.followAbdication(m)
		}
	}

	r.joinViewChange()
	r.armNewViewTimer()
	r.tryNewView()
}

// followAbdication leaves a view as soon as its primary does, without any accusations. A faulty primary can use
// this only to give up its own view.
func (r *Replica) followAbdication(m *message.ViewChange) {
	// During a view change, the primary that matters is that of the awaited view.
	view := r.view
	if r.status == message.Changing {
		view = r.views.asked
	}

	if m.NewView == view+1 && int(m.Replica) == r.primaryOf(view) {
		r.changeView(view+1, Abdication)
	}
}

// joinViewChange asks for the (f+1)-th highest view that other replicas have asked for, unless this replica has already
// got that far. One of those f+1 is correct, so faulty replicas alone cannot move the others.
func (r *Replica) joinViewChange() {
	var asked []uint64
	for i := range r.views.held {
		if m := r.views.held[i].m; m != nil && i != int(r.c.Self) {
			asked = append(asked, m.NewView)
		}
	}

	if len(asked) > r.f {
		r.changeView(r.reachedByFPlus1(asked), Joined)
	}
}

// reachedByFPlus1 returns the (f+1)-th highest of the given views. It sorts views in place.
func (r *Replica) reachedByFPlus1(views []uint64) uint64 {
	slices.Sort(views)
	return views[len(views)-1-r.f]
}
