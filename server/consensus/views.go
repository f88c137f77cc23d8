package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/message"
)

// What a replica knows of view changes, and how it looks them up. The protocol is in
// viewchange.go and newview.go.

// views is the state of the view-change protocol.
type views struct {
	asked           uint64              // the highest view that this replica asked for, at least view
	own             *message.ViewChange // the own view change for asked
	held            []heldViewChange    // per sender, the valid one for the highest view; the own one once it is durable (S15)
	pendingNewViews []*pendingNewView   // per signer, that of its highest view; nil: none (S16)
	lastFetched     int                 // the signer whose missing view changes were last asked for

	last    *message.NewView      // of the present view; nil in view 0
	lastSet []*message.ViewChange // the view changes that last names

	backoff          uint   // the timeout is T0 times two to the power of this
	executed         uint64 // lastExec when the present view was installed
	noSuspicionSince uint64 // lastExec when this replica last suspected a primary, or lowered backoff
	installed        uint64 // tick of the installation
}

// heldViewChange is a view change with its digest.
type heldViewChange struct {
	m      *message.ViewChange // nil: none
	digest crypto.Digest
}

// Cause says why a replica asked for a view.
type Cause uint8

// The causes.
const (
	NoProgress  Cause = iota + 1 // nothing was executed for the timeout
	Starved                      // one client's oldest request waits too long
	BadProposal                  // the primary sent an invalid proposal
	BadNewView                   // the new view does not follow from its view changes
	NewViewLate                  // no new view came in time
	Abdication                   // the primary gave the view up
	Joined                       // f+1 others asked for it, or for a later one
	Draining                     // this replica is the primary and wants to stop
	TooSlow                      // a quorum found the primary slower than the delays between the replicas allow
	PassedOver                   // the first primary of an epoch had just rejoined, or been deposed
	numCauses
)

var causeNames = [numCauses]string{
	"unknown", "no_progress", "starved", "bad_proposal", "bad_new_view", "new_view_late", "abdication", "joined", "draining",
	"too_slow", "passed_over",
}

// String names the cause as metrics and logs do.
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
	if r.views.last != nil {
		if i := slices.Index(r.views.last.ViewChanges, ref); i >= 0 {
			return r.views.lastSet[i]
		}
	}
	for _, a := range r.views.pendingNewViews {
		if a == nil {
			continue
		}
		if i := slices.Index(a.m.ViewChanges, ref); i >= 0 && a.set[i] != nil {
			return a.set[i]
		}
	}
	return nil
}

// onFetchViewChange answers with a view change that a new view names. A learner does not
// send its own one, which lacks the votes that it forgot.
func (r *Replica) onFetchViewChange(from message.ReplicaID, m *message.FetchViewChange) {
	if !r.countQuery(from) || m.Ref.Replica == r.c.Self && r.status == message.Learner {
		return
	}
	if vc := r.findViewChange(m.Ref); vc != nil {
		r.answer(from, viewChangeSize(vc), vc)
	}
}

func viewChangeSize(m *message.ViewChange) int {
	return 256 + 48*(len(m.P)+len(m.Q)) + 128*len(m.Certificate.Votes)
}
