package sim

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// rewriter falsifies its core's view changes, for all receivers or, if half is set, for half of them.
type rewriter struct {
	Honest
	what    string
	change  func(*Liar, *message.ViewChange) // change modifies a copy of the view change.
	invalid bool                             // invalid means that receivers refuse the result.
	half    bool

	translator translator
	forged     map[*message.ViewChange]*message.ViewChange
	views      map[*message.NewView]*message.NewView
	receivers  uint64 // receivers has a bit for each replica that gets the lie, if half is set.
}

// Send sends the falsified view change, and new views that refer to it.
func (r *rewriter) Send(l *Liar, to int, m message.Message) []Outgoing {
	if !l.own(m) {
		return r.translator.Send(l, to, m)
	}
	switch x := m.(type) {
	case *message.ViewChange:
		r.translator.Send(l, to, m)
		changed := cached(&r.forged, x, func() *message.ViewChange {
			vc := l.forge(x, r.change)
			r.receivers = l.Rand.Uint64()
			return vc
		})
		if !r.half || r.receivers&(1<<to) != 0 {
			l.countLie(r.what)
			m = changed
		}
	case *message.NewView:
		m = cached(&r.views, x, func() *message.NewView { return r.naming(l, x) })
	}
	return []Outgoing{{to, m}}
}

// naming returns a new view that refers to the falsified view change instead of the core's. It returns m if
// no valid new view can be made that way.
func (r *rewriter) naming(l *Liar, m *message.NewView) *message.NewView {
	set := l.named(m)
	if set == nil || r.invalid {
		return m
	}
	for i, vc := range set {
		set[i] = cmp.Or(r.forged[vc], vc)
	}
	if d := decide(l.Plan, set); d.ok {
		return l.NewView(m.View, set, d.digest())
	}
	return m
}

// Receive serves all versions of the liar's own view changes. If half is set, it ignores some queries, so
// that the other replicas have to fetch the version from each other.
func (r *rewriter) Receive(l *Liar, from int, m message.Message) []message.Message {
	if f, ok := m.(*message.FetchViewChange); ok {
		if int(f.Ref.Replica) != l.Index {
			return []message.Message{m}
		}
		if r.half && l.Rand.IntN(2) == 0 {
			return nil
		}
	}
	return r.translator.Receive(l, from, m)
}

// forget removes P from a view change (B20), and sometimes Q and the checkpoint as well.
func forget(l *Liar, m *message.ViewChange) {
	m.P = nil
	k := l.Rand.IntN(4)
	if k < 2 {
		m.Q = nil
	}
	if k == 1 {
		m.H = 0
		m.Certificate = message.Certificate{}
	}
}

// digestsAt returns the digests that the liars saw at a number, in proposals and votes.
func (l *Liar) digestsAt(n uint64) (list []crypto.Digest) {
	for _, b := range l.Batches {
		if b.Header.N == n && !slices.Contains(list, b.Digest) {
			list = append(list, b.Digest)
		}
	}
	for _, v := range l.Votes {
		if v.N == n && !slices.Contains(list, v.Digest) {
			list = append(list, v.Digest)
		}
	}
	return list
}

// sorted sorts the P or Q of a view change. If several entries have the same sequence number and digest, it
// keeps the one with the highest view.
func sorted(set []message.PQ) []message.PQ {
	slices.SortFunc(set, func(a, b message.PQ) int {
		return cmp.Or(cmp.Compare(a.N, b.N), bytes.Compare(a.Digest[:], b.Digest[:]), cmp.Compare(b.View, a.View))
	})
	return slices.CompactFunc(set, func(a, b message.PQ) bool { return a.N == b.N && a.Digest == b.Digest })
}

// inventP claims to have prepared batches in the previous view (B21). These are invented batches, null
// batches, or batches that were proposed to other replicas.
func inventP(l *Liar, m *message.ViewChange) {
	everywhere := l.Rand.IntN(2) == 0
	kind := l.Rand.IntN(4)

	var p []message.PQ
	for n := m.H + 1; n <= m.H+l.Plan.Window; n++ {
		known := l.digestsAt(n)
		if !everywhere && len(known) == 0 {
			continue
		}

		d := l.invented(n)
		switch {
		case kind == 0:
			d = l.w.nullDigest(n)
		case kind < 3 && len(known) > 0:
			d = pick(l.Rand, known...)
		}
		p = append(p, message.PQ{N: n, Digest: d, View: m.NewView - 1})
	}
	if len(p) > 0 {
		m.P = p
	}

	// Drop some entries, because Q has a limit for each sequence number.
	m.Q = slices.DeleteFunc(m.Q, func(message.PQ) bool { return l.Rand.IntN(2) == 0 })
	m.Q = sorted(append(m.Q, m.P...))
}

// overfill fills Q up to its limit (B22), and occasionally adds one entry too many at each sequence number.
func overfill(l *Liar, m *message.ViewChange) {
	limit := protocol.M*l.N + 1
	if l.Rand.IntN(8) == 0 {
		limit++
	}
	fillQ(l, m, limit)
}

// inventQ fills Q up to its limit.
func inventQ(l *Liar, m *message.ViewChange) { fillQ(l, m, protocol.M*l.N+1) }

// fillQ claims to have accepted limit batches at every sequence number of the window.
func fillQ(l *Liar, m *message.ViewChange, limit int) {
	var q []message.PQ
	for n := m.H + 1; n <= m.H+l.Plan.Window; n++ {
		var at []crypto.Digest
		for _, e := range m.Q {
			if e.N == n {
				at = append(at, e.Digest)
			}
		}
		for _, d := range append(l.digestsAt(n), l.w.nullDigest(n)) {
			if !slices.Contains(at, d) {
				at = append(at, d)
			}
		}
		for i := uint64(0); len(at) < limit; i++ {
			at = append(at, l.invented(n+i<<32))
		}
		for _, d := range at[:limit] {
			q = append(q, message.PQ{N: n, Digest: d, View: m.NewView - 1})
		}
	}
	m.Q = sorted(q)
}

// uncover claims to have prepared a batch that it never accepted, or accepted only in a lower view (B23).
func uncover(l *Liar, m *message.ViewChange) {
	if len(m.P) == 0 {
		n := m.H + 1 + l.Rand.Uint64N(l.Plan.Window)
		m.P = []message.PQ{{N: n, Digest: l.invented(n), View: m.NewView - 1}}
		m.Q = sorted(append(m.Q, m.P...))
	}
	p := &m.P[l.Rand.IntN(len(m.P))]
	i := slices.IndexFunc(m.Q, func(e message.PQ) bool { return e.N == p.N && e.Digest == p.Digest })
	if i < 0 {
		return // Another behaviour has removed the entry.
	}
	p.View = m.NewView - 1
	if p.View > 0 && l.Rand.IntN(2) == 0 {
		m.Q[i].View = p.View - 1
		return
	}
	m.Q = slices.Delete(m.Q, i, i+1)
}

// forgetOrInvent either invents prepared batches or forgets them.
func forgetOrInvent(l *Liar, m *message.ViewChange) { pick(l.Rand, inventP, forget)(l, m) }
