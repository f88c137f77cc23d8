package consensus

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// This file implements the decision procedure of a view change (TOCS figure 4; protocol.md section 7.3). It
// computes the batches that a new view starts with from the view changes that justify it. The primary and the
// backups run the same code.

// decision is what a new view starts with.
type decision struct {
	h           uint64
	certificate *message.Certificate // certificate proves the checkpoint at h.
	maxS        uint64               // maxS is the paper's max-s (OSDI 4.4). Fresh proposals start above it.
	chosen      []choice             // chosen holds the batches from h+1 to maxS.
}

// choice is the digest chosen for one number.
type choice struct {
	n      uint64
	digest crypto.Digest
	// null is set if condition B showed that no batch can have been committed at n. Otherwise condition A selected the
	// digest.
	null bool
}

// errUndecided means that the view changes are not enough for a decision, and that more of them are needed.
var errUndecided = errors.New("more view changes are needed")

// errTwoCertificates means that two different states were certified at one number, so more than f replicas are faulty.
var errTwoCertificates = errors.New("two certificates prove different states at the same sequence number")

// decider runs the decision procedure on one set of view changes.
type decider struct {
	c    *Config
	f, q int
	set  []*message.ViewChange // set holds valid view changes for one view from at least q distinct senders.

	// firstVersion computes maxS as the first version of the protocol did, without checking whether a replica has
	// already accepted M digests at a number. Such new views still occur in logs, and come from replicas that have yet
	// to be upgraded.
	firstVersion bool

	entries []entries // entries holds, for each view change in set, its entries at the number being decided.
}

// entries is what one view change says about one sequence number.
type entries struct {
	aboveH   bool         // aboveH reports whether the number is above the view change's h.
	prepared []message.PQ // prepared holds its entry in P, if any.
	accepted []message.PQ // accepted holds its entries in Q, sorted by digest.
}

// entriesAt returns the entries at n of a set P or Q, which is sorted by number.
func entriesAt(set []message.PQ, n uint64) []message.PQ {
	byNumber := func(e message.PQ, n uint64) int { return cmp.Compare(e.N, n) }
	first, _ := slices.BinarySearchFunc(set, n, byNumber)
	end, _ := slices.BinarySearchFunc(set, n+1, byNumber)
	return set[first:end]
}

// decide runs the procedure. The decision's digest does not depend on the order of set.
func (d *decider) decide() (*decision, error) {
	result, err := d.highestCheckpoint()
	if err != nil {
		return nil, err
	}

	// No view change has a higher h than the decision, so none has an entry beyond this window.
	d.entries = make([]entries, len(d.set))
	for n := result.h + 1; n <= result.h+d.c.Window; n++ {
		for i, m := range d.set {
			d.entries[i] = entries{aboveH: m.H < n, prepared: entriesAt(m.P, n), accepted: entriesAt(m.Q, n)}
		}

		// A single open number holds up the whole view, because a batch may have been committed there.
		chosen, raisesMaxS, ok := d.decideNumber(n)
		if !ok {
			return nil, errUndecided
		}

		result.chosen = append(result.chosen, chosen)
		if raisesMaxS {
			result.maxS = n
		}
	}

	// The numbers above maxS are null by condition B, and stay free for fresh proposals.
	result.chosen = result.chosen[:result.maxS-result.h]
	return result, nil
}

// decideAs repeats the decision of a new view's primary, and checks that its digest is want. It accepts the result
// of either version of the procedure.
func (d *decider) decideAs(want crypto.Digest) (*decision, error) {
	x, err := d.decide()
	if err != nil || x.digest(d.c.Cluster) == want {
		return x, err
	}

	// An old log may hold a decision of the first version. Accepting it is safe, because the versions differ only in how
	// many numbers they fill with null batches, at none of which anything can have been committed.
	d.firstVersion = true
	x, err = d.decide()
	if err == nil && x.digest(d.c.Cluster) != want {
		err = errDecisionDiffers
	}
	return x, err
}

// errDecisionDiffers means that a new view does not follow from its view changes.
var errDecisionDiffers = errors.New("the new view's view changes lead to a different decision")

// highestCheckpoint starts the decision at the highest certified checkpoint. The paper counts claims of a
// checkpoint, whereas here a certificate proves it. [differs]
func (d *decider) highestCheckpoint() (*decision, error) {
	best := d.set[0]
	for _, m := range d.set[1:] {
		switch {
		case m.H > best.H:
			best = m
		case m.H == best.H && m.H > 0 && m.Certificate.Votes[0].Digest != best.Certificate.Votes[0].Digest:
			// Any one vote gives a certificate's digest. Checkpoint 0 has no votes, and is the same everywhere.
			return nil, errTwoCertificates
		}
	}

	return &decision{h: best.H, certificate: &best.Certificate, maxS: best.H}, nil
}

// decideNumber chooses the digest at n. raisesMaxS reports whether fresh proposals must start above n, and ok is
// false if more view changes are needed.
func (d *decider) decideNumber(n uint64) (chosen choice, raisesMaxS, ok bool) {
	// If a batch has been committed at n, its digest is the one that is selected here (protocol.md sections 7.5 and
	// 15.2). A1 keeps an outdated digest from winning, and A2 one that faulty replicas have made up.
	for _, e := range d.candidates() {
		if d.conditionA1(e) && d.conditionA2(e) {
			return choice{n: n, digest: e.Digest}, true, true
		}
	}

	// Finding no candidate does not show that nothing was committed, since the view changes that would support one may
	// still be missing. That takes condition B.
	if !d.conditionB() {
		return choice{}, false, false
	}

	null := choice{n: n, digest: d.c.Cluster.NullDigest(d.c.Epoch, n), null: true}
	return null, d.needsNullBatch(), true
}

// candidates returns the entries to try at the number being decided, highest view first. The paper takes them from P.
// A batch that was committed early may be in nobody's P, so where that is allowed, they come from Q. [differs]
func (d *decider) candidates() (list []message.PQ) {
	if d.c.allowsEarlyCommit() {
		list = d.acceptedByFPlus1()
	} else {
		for i := range d.entries {
			list = append(list, d.entries[i].prepared...)
		}
	}

	// Several candidates may satisfy both conditions. The digest breaks ties, so that all replicas select the same one
	// whatever the order of their view changes.
	slices.SortFunc(list, func(a, b message.PQ) int {
		return cmp.Or(cmp.Compare(b.View, a.View), byDigest(a, b))
	})
	return slices.Compact(list)
}

// acceptedByFPlus1 returns the entries of Q that f others match with the same or a higher view. The rest would fail
// condition A2, and faulty replicas can invent too many of them to try one by one.
func (d *decider) acceptedByFPlus1() (list []message.PQ) {
	var all []message.PQ
	for i := range d.entries {
		all = append(all, d.entries[i].accepted...)
	}

	// Sorting puts the entries of each digest together, highest view first. A view change lists a digest only once, so
	// an entry that has the same digest f places before it is matched by f other replicas.
	slices.SortFunc(all, func(a, b message.PQ) int { return cmp.Or(byDigest(a, b), cmp.Compare(b.View, a.View)) })
	for i := d.f; i < len(all); i++ {
		if all[i].Digest == all[i-d.f].Digest {
			list = append(list, all[i])
		}
	}
	return list
}

func byDigest(a, b message.PQ) int { return bytes.Compare(a.Digest[:], b.Digest[:]) }

// count counts the view changes for which ok returns true.
func (d *decider) count(ok func(*entries) bool) (count int) {
	for i := range d.entries {
		if ok(&d.entries[i]) {
			count++
		}
	}
	return count
}

// conditionA1 reports whether a quorum prepared nothing that contradicts e.
func (d *decider) conditionA1(e message.PQ) bool {
	// A replica that has discarded its log at this number cannot say what it prepared there, so it does not count.
	return d.count(func(w *entries) bool {
		return w.aboveH && (len(w.prepared) == 0 || w.prepared[0].View < e.View || w.prepared[0] == e)
	}) >= d.q
}

// conditionA2 reports whether f+1 replicas pre-prepared e's digest in e's view or a later one. One of them is
// correct and holds the body, so the paper's condition A3, that the primary has the body, is not needed. [differs]
func (d *decider) conditionA2(e message.PQ) bool {
	return d.count(func(w *entries) bool {
		k, ok := slices.BinarySearchFunc(w.accepted, e, byDigest)
		return ok && w.accepted[k].View >= e.View
	}) >= d.f+1
}

// conditionB reports whether a quorum prepared nothing at the number being decided.
func (d *decider) conditionB() bool {
	return d.count(func(w *entries) bool { return w.aboveH && len(w.prepared) == 0 }) >= d.q
}

// needsNullBatch reports whether correct replicas might reject a fresh proposal at the number being decided, in
// which case it is filled with the null batch, which nobody rejects. This applies if f+1 replicas pre-prepared
// something there, or if one replica pre-prepared the maximum of M digests. Otherwise the correct senders in the
// set, of which there are at least f+1, have room for a fresh proposal, and their Prepares make the other replicas
// accept it (protocol.md section 7.4).
func (d *decider) needsNullBatch() bool {
	proposed := d.count(func(w *entries) bool { return w.aboveH && len(w.accepted) > 0 })
	full := d.count(func(w *entries) bool { return w.aboveH && len(w.accepted) >= protocol.M })
	return proposed > d.f || (full > 0 && !d.firstVersion)
}

// digest returns the digest of the decision, which a new view signs. It covers h, the certified state at h, and the
// digest and kind of the choice at each number.
func (x *decision) digest(cluster crypto.ClusterID) crypto.Digest {
	b := crypto.AppendU64(nil, x.h)
	var state crypto.Digest
	if len(x.certificate.Votes) > 0 {
		state = x.certificate.Votes[0].Digest
	}
	b = append(b, state[:]...)

	b = crypto.AppendU32(b, uint32(len(x.chosen)))
	for _, c := range x.chosen {
		b = crypto.AppendU64(b, c.n)
		b = append(b, c.digest[:]...)
		if c.null {
			b = append(b, 1)
		} else {
			b = append(b, 0)
		}
	}

	return cluster.Hash(crypto.TagNewView, b)
}
