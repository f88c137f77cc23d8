package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// This file holds what a replica knows about view changes, and the functions that look them up. The protocol itself
// is in paper_viewchange.go and paper_newview.go.

// views is the state of the view-change protocol.
type views struct {
	asked uint64              // asked is the highest view that this replica has asked for. It is at least Replica.view.
	own   *message.ViewChange // own is this replica's latest view change, or nil.
	// held holds each sender's valid view change for its highest view (S15). This replica's own is added once it is
	// durable.
	held []heldViewChange
	// pendingNewViews holds each signer's pending new view for its highest view, or nil (S16).
	pendingNewViews []*pendingNewView
	// lastFetched is the signer of the new view whose missing view changes were last requested.
	lastFetched int

	last    *message.NewView      // last is the new view that began the current view, or nil in an epoch's first view.
	lastSet []*message.ViewChange // lastSet holds the view changes that last names.

	backoff          uint   // backoff is the number of times that the initial timeout is doubled.
	executed         uint64 // executed is the value of lastExec when the current view was installed.
	noSuspicionSince uint64 // noSuspicionSince is the value of lastExec when backoff was last reconsidered.
	calm             uint64 // calm is the number of ticks that this replica has spent in working views since then.
	expiredOn        uint64 // expiredOn is the batch that was next when a timer first expired in this view, or 0.
	installed        uint64 // installed is the tick at which the current view was installed.
	idle             uint64 // idle is the last tick at which the primary had yet to be given any work in its view.
}

// heldViewChange is a view change with its digest.
type heldViewChange struct {
	m      *message.ViewChange // m is nil if no view change is held.
	digest crypto.Digest
	at     uint64 // at is the tick at which this replica stored the view change.
}

// Cause says why a replica asked for a view change.
type Cause uint8

// These are the possible causes.
const (
	NoProgress  Cause = iota + 1 // Nothing was executed within the timeout.
	Starved                      // A client's oldest request has waited too long.
	BadProposal                  // The primary sent an invalid proposal, or was banned.
	BadNewView                   // The new view does not follow from its view changes.
	NewViewLate                  // No new view arrived in time.
	Abdication                   // The primary gave up its view.
	Joined                       // Others accused the primary, or asked for this view or a later one.
	Draining                     // This replica is the primary, and is stopping or handing over.
	TooSlow                      // The primary was slower than the delays between the backups explain.
	PassedOver                   // The primary had recently rejoined or been deposed, or its turn was over.
	Dismissed                    // This replica's operator told it to accuse the primary.
	Gone                         // The primary's link stayed down, or it fell silent.
	numCauses
)

var causeNames = [numCauses]string{
	"unknown", "no_progress", "starved", "bad_proposal", "bad_new_view", "new_view_late",
	"abdication", "joined", "draining",
	"too_slow", "passed_over", "dismissed", "gone",
}

// String returns the name of the cause, as used in metrics and logs.
func (c Cause) String() string { return causeNames[min(c, numCauses)%numCauses] }

// countViewChanges counts the replicas that asked for view w or a later one.
func (r *Replica) countViewChanges(w uint64) (count int) {
	for i := range r.views.held {
		if m := r.views.held[i].m; m != nil && m.NewView >= w {
			count++
		}
	}
	return count
}

// findViewChange returns the view change that a reference names, or nil.
func (r *Replica) findViewChange(ref message.ViewChangeRef) *message.ViewChange {
	if int(ref.Replica) >= r.c.N {
		return nil
	}

	if h := &r.views.held[ref.Replica]; h.m != nil && h.digest == ref.Digest {
		return h.m
	}

	// The signer may have asked for a later view since, or have signed two view changes. The one that is wanted then
	// survives only with a new view that names it.
	if r.views.last != nil {
		if i := slices.Index(r.views.last.ViewChanges, ref); i >= 0 {
			return r.views.lastSet[i]
		}
	}
	for _, pending := range r.views.pendingNewViews {
		if pending == nil {
			continue
		}
		if i := slices.Index(pending.m.ViewChanges, ref); i >= 0 && pending.set[i] != nil {
			return pending.set[i]
		}
	}

	return nil
}

// onFetchViewChange answers with a view change that a new view names. A learner does not send its own view change,
// which lacks the votes that it has forgotten.
func (r *Replica) onFetchViewChange(from message.ReplicaID, m *message.FetchViewChange) {
	if !r.budget(from).Query() {
		return
	}
	if m.Ref.Replica == r.c.Self && r.status == message.Learner {
		return
	}

	if vc := r.findViewChange(m.Ref); vc != nil {
		r.answer(from, viewChangeSize(vc), vc)
	}
}

// viewChangeSize returns the approximate size of m in bytes, which is what it costs a peer's budget.
func viewChangeSize(m *message.ViewChange) int {
	return 256 + 48*(len(m.P)+len(m.Q)) + 128*len(m.Certificate.Votes)
}
