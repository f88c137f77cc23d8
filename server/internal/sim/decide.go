package sim

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// This file is a second implementation of the decision procedure for view changes, against which the core is
// checked. It was written from sections 7.3 and 15 of protocol.md, not from the core's code.

// decision is what a new view starts with.
type decision struct {
	h, top uint64
	state  crypto.Digest // state is the digest of the checkpoint at h.
	chosen []choice      // chosen holds the batches from h+1 to top.
	ok     bool          // ok is false if the view changes are not enough to decide.
}

type choice struct {
	digest crypto.Digest
	null   bool
}

// decide derives the decision from view changes for one view.
func decide(p *Plan, set []*message.ViewChange) *decision { return decideBy(p, set, protocol.M) }

// decideBy is like decide, but takes the limit of accepted digests per sequence number as a parameter.
func decideBy(p *Plan, set []*message.ViewChange, maxAccepted int) *decision {
	d := &decision{}
	for _, m := range set {
		if m.H > d.h {
			d.h = m.H
			d.state = m.Certificate.Votes[0].Digest
		}
	}
	d.top = d.h
	for n := d.h + 1; n <= d.h+p.Window; n++ {
		x, lifts, ok := decideAt(p, set, n, maxAccepted)
		if !ok {
			return d
		}
		d.chosen = append(d.chosen, x)
		if lifts {
			d.top = n
		}
	}
	d.chosen = d.chosen[:d.top-d.h]
	d.ok = true
	return d
}

// decideAt chooses the batch at n. lifts reports whether top must be at least n, and ok whether the view
// changes are enough to decide.
func decideAt(p *Plan, set []*message.ViewChange, n uint64, maxAccepted int) (x choice, lifts, ok bool) {
	q := protocol.Quorum(p.N)
	weak := protocol.WeakQuorum(p.N)
	var candidates []message.PQ
	none := 0
	proposed := 0
	full := false
	for _, m := range set {
		prepared := entriesAt(m.P, n)
		accepted := entriesAt(m.Q, n)
		if p.allowsEarlyCommit() {
			candidates = append(candidates, accepted...)
		} else {
			candidates = append(candidates, prepared...)
		}
		if m.H >= n {
			continue
		}
		if len(prepared) == 0 {
			none++
		}
		if len(accepted) > 0 {
			proposed++
		}
		full = full || len(accepted) >= maxAccepted
	}
	slices.SortFunc(candidates, func(a, b message.PQ) int {
		return cmp.Or(cmp.Compare(b.View, a.View), bytes.Compare(a.Digest[:], b.Digest[:]))
	})
	for _, c := range candidates {
		contradict := 0
		vouch := 0
		for _, m := range set {
			if m.H >= n || slices.ContainsFunc(m.P, func(e message.PQ) bool {
				return e.N == n && (e.View > c.View || (e.View == c.View && e.Digest != c.Digest))
			}) {
				contradict++
			}
			if slices.ContainsFunc(m.Q, func(e message.PQ) bool {
				return e.N == n && e.Digest == c.Digest && e.View >= c.View
			}) {
				vouch++
			}
		}
		if len(set)-contradict >= q && vouch >= weak {
			return choice{digest: c.Digest}, true, true
		}
	}
	return choice{digest: clusterID.NullDigest(set[0].Epoch, n), null: true}, proposed >= weak || full, none >= q
}

// entriesAt returns the entries of P or Q at n.
func entriesAt(list []message.PQ, n uint64) []message.PQ {
	return slices.DeleteFunc(slices.Clone(list), func(e message.PQ) bool { return e.N != n })
}

// digest returns the digest that a new view signs.
func (d *decision) digest() crypto.Digest {
	b := crypto.AppendU64(nil, d.h)
	b = append(b, d.state[:]...)
	b = crypto.AppendU32(b, uint32(len(d.chosen)))
	for i, x := range d.chosen {
		b = crypto.AppendU64(b, d.h+1+uint64(i))
		b = append(b, x.digest[:]...)
		kind := byte(0)
		if x.null {
			kind = 1
		}
		b = append(b, kind)
	}
	return clusterID.Hash(crypto.TagNewView, b)
}
