package sim

import (
	"math"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// entered checks a view that a replica enters.
func (k *checker) entered(h *host, view uint64) {
	if h.liar != nil || h.status == message.Learner {
		return // Learners do not record new views.
	}
	s := &k.replicas[h.id]
	nv := s.newViews[view]
	if nv == nil {
		k.fail("I10", "replica %d entered view %d without a record of the new-view message", h.id, view)
		return
	}
	if view < s.sentViewChange {
		k.fail("I6", "replica %d asked for view %d, but then entered view %d", h.id, s.sentViewChange, view)
	}
	if d := k.checkDecision(h, nv); d != nil {
		k.checkPreserved(h, nv, d)
	}
}

// checkDecision checks that a new view starts with what its view changes decide (I10).
func (k *checker) checkDecision(h *host, nv *message.NewView) *decision {
	if d, ok := k.newViews[nv]; ok {
		return d
	}
	k.newViews[nv] = nil
	var set []*message.ViewChange
	for _, ref := range nv.ViewChanges {
		m := k.w.verifier.changes[ref.Digest]
		if m == nil || m.Replica != ref.Replica || m.NewView != nv.View {
			k.fail("I10", "replica %d entered view %d, whose new-view message names an unknown view change from replica %d",
				h.id, nv.View, ref.Replica)
			return nil
		}
		set = append(set, m)
	}
	if len(set) < k.w.quorum(nv.Epoch) || k.w.primaryOf(nv.Epoch, nv.View) != int(nv.Replica) {
		k.fail("I10", "replica %d entered view %d, announced by replica %d, on the basis of %d view changes",
			h.id, nv.View, nv.Replica, len(set))
		return nil
	}
	d := decide(k.w.planOf(nv.Epoch), set)
	if d.ok && d.digest() != nv.DecisionDigest {
		// The first version of the rule ignored whether a replica had reached its limit of accepted digests.
		// Replicas still accept a new view that was decided that way (section 7.3).
		d = decideBy(k.w.planOf(nv.Epoch), set, math.MaxInt)
		k.w.cover.add("new views by the first version's rule")
	}
	if !d.ok || d.digest() != nv.DecisionDigest {
		k.fail("I10", "replica %d entered view %d, whose decision does not follow from its view changes (decided: %t)",
			h.id, nv.View, d.ok)
		return nil
	}
	for _, x := range d.chosen {
		if x.null {
			k.w.cover.add("null batches chosen")
		} else {
			k.w.cover.add("batches chosen")
		}
	}
	k.coverEarlyCommits(nv.Epoch, set, d)
	k.newViews[nv] = d
	return d
}

// These are the coverage counts of committed batches that a new view kept although they were in no P of its view
// changes. A rival is another digest that f+1 of those have in Q.
const (
	chosenFromQ     = "committed batches chosen from Q alone"
	chosenOverRival = "committed batches chosen over a rival"
)

func (k *checker) coverEarlyCommits(epoch uint64, set []*message.ViewChange, d *decision) {
	for i, x := range d.chosen {
		n := d.h + 1 + uint64(i)
		isChosen := func(e message.PQ) bool { return e.Digest == x.digest }
		prepared := false
		rival := false
		accepted := map[crypto.Digest]int{}
		for _, m := range set {
			prepared = prepared || slices.ContainsFunc(entriesAt(m.P, n), isChosen)
			for _, e := range entriesAt(m.Q, n) {
				accepted[e.Digest]++
				rival = rival || (e.Digest != x.digest && accepted[e.Digest] > k.w.tolerated(epoch))
			}
		}
		if !prepared && !x.null && k.committed[n] == x.digest {
			k.w.cover.add(chosenFromQ)
			if rival {
				k.w.cover.add(chosenOverRival)
			}
		}
	}
}

// checkPreserved checks that a new view chooses every batch that may have been committed in a lower view,
// unless the stable checkpoint covers it (I9).
func (k *checker) checkPreserved(h *host, nv *message.NewView, d *decision) {
	for n := d.h + 1; n <= d.h+k.w.planOf(nv.Epoch).Window; n++ {
		var x choice
		if n <= d.top {
			x = d.chosen[n-d.h-1]
		}
		for i := range k.votes[n] {
			if e := &k.votes[n][i]; e.view < nv.View && x.digest != e.digest && k.mayBeCommitted(n, e) {
				k.fail("I9", "%s may have been committed at batch %d in view %d, but view %d, which replica %d entered, has %s "+
					"there (top %d)",
					e.digest, n, e.view, nv.View, h.id, x.digest, d.top)
			}
		}
	}
}

// certified checks that a certificate matches the state of correct replicas (I11), and that a replica's
// certificates have increasing sequence numbers (I14).
func (k *checker) certified(h *host, n uint64, c *message.Certificate) {
	s := &k.replicas[h.id]
	if n != c.N() {
		k.fail("I11", "replica %d persisted the certificate of checkpoint %d as that of checkpoint %d", h.id, c.N(), n)
		return
	}
	if n <= s.certified {
		k.fail("I14", "replica %d has the certificate of checkpoint %d, but earlier had that of checkpoint %d",
			h.id, n, s.certified)
	}
	s.certified = n
	d := c.Votes[0].Digest
	if old := firstAt(k.certifiedStates, n, d); old != d {
		k.fail("I11", "states %s and %s are both certified at checkpoint %d", old, d, n)
	}
	if own, ok := k.states[n]; !ok || own != d {
		k.fail("I11", "state %s is certified at checkpoint %d, but correct replicas have %s", d, n, own)
	}
}

// checkState checks that correct replicas have the same state at the same number (I12).
func (k *checker) checkState(h *host, n uint64, d crypto.Digest) {
	if old := firstAt(k.states, n, d); old != d {
		k.fail("I12", "replica %d has state %s at checkpoint %d, but other replicas have %s", h.id, d, n, old)
	}
}

// state checks the digest of a replica's state.
func (k *checker) state(h *host, s *message.State) {
	if h.liar == nil {
		k.checkState(h, s.N, message.CheckpointDigest(clusterID, s))
	}
}

// checkAgreement checks that all replicas have the same digest at a number (I1).
func (k *checker) checkAgreement(h *host, n uint64, d crypto.Digest, does string) {
	if old := firstAt(k.committed, n, d); old != d {
		k.fail("I1", "replica %d %s %s at batch %d, but other replicas have %s", h.id, does, d, n, old)
	}
}

// firstAt returns the first digest seen at n. If there is none yet, it records and returns d.
func firstAt(seen map[uint64]crypto.Digest, n uint64, d crypto.Digest) crypto.Digest {
	return cached(&seen, n, func() crypto.Digest { return d })
}
