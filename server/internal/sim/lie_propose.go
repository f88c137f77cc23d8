package sim

import (
	"math"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// proposal identifies a proposal by its view and digest.
type proposal struct {
	view   uint64
	digest crypto.Digest
}

func proposalOf(m *message.PrePrepare) proposal {
	return proposal{view: m.View, digest: m.Batch.Digest}
}

// slot is a sequence number in a view.
type slot struct{ view, n uint64 }

// swapping is embedded by behaviours that replace the core's proposals or add to them.
type swapping struct {
	Honest
	others map[proposal]*message.PrePrepare // others maps each of the core's proposals to its alternative, or nil.
	bodies map[crypto.Digest]*message.Batch // bodies holds the replacement batches, which the core does not have.
	moved  setOf[slot]                      // moved holds the slots of alternatives that are ahead of the core.
	groups []request.GroupView              // groups holds the groups seen in the core's proposals.
}

// chooser returns an alternative batch for one of the core's proposals, or nil. It is called once per proposal.
type chooser func(*Liar, *message.PrePrepare) *message.Batch

// other returns the alternative to one of the core's proposals, or nil if there is none.
func (s *swapping) other(l *Liar, m *message.PrePrepare, choose chooser) *message.PrePrepare {
	return cached(&s.others, proposalOf(m), func() *message.PrePrepare {
		s.groups = remember(s.groups, m.Batch.Groups...)
		b := choose(l, m)
		if b == nil {
			return nil
		}
		if b.Header.N > m.Batch.Header.N {
			s.moved.add(slot{view: m.View, n: b.Header.N})
		}
		return &message.PrePrepare{View: m.View, Batch: b}
	})
}

// swap replaces the core's proposals, and votes for the replacements. The core learns from the other replicas what
// was committed.
func (s *swapping) swap(l *Liar, to int, m message.Message, choose chooser) []Outgoing {
	switch m := m.(type) {
	case *message.PrePrepare:
		if x := s.other(l, m, choose); x != nil && x.Batch.Digest != m.Batch.Digest {
			cached(&s.bodies, x.Batch.Digest, func() *message.Batch { return x.Batch })
			return []Outgoing{{to, x}}
		}
	case *message.Prepare:
		if x := s.others[proposal{view: m.View, digest: m.Digest}]; x != nil && x.Batch.Digest != m.Digest {
			return bothVotes(to, x) // The core never becomes prepared, so send the Commit too.
		}
	}
	return []Outgoing{{to, m}}
}

// double sends an alternative in addition to each of the core's proposals, and votes for it.
func (s *swapping) double(l *Liar, to int, m message.Message, choose chooser) []Outgoing {
	out := []Outgoing{{to, m}}
	if pp, ok := m.(*message.PrePrepare); ok {
		if x := s.other(l, pp, choose); x != nil {
			out = append(append(out, Outgoing{To: to, Msg: x}), bothVotes(to, x)...)
		}
	}
	return out
}

// Receive serves the bodies that the core does not have. It also hides votes for the slots in s.moved,
// because the core will later propose in those slots too.
func (s *swapping) Receive(l *Liar, from int, m message.Message) []message.Message {
	if v, ok := voteIn(m); ok && s.moved[slot{view: v.View, n: v.N}] {
		return nil
	}
	l.serveBodies(from, m, s.bodies)
	return []message.Message{m}
}

// serveBodies answers m from the given map, if m is a FetchBody.
func (l *Liar) serveBodies(from int, m message.Message, bodies map[crypto.Digest]*message.Batch) {
	if m, ok := m.(*message.FetchBody); ok {
		for _, d := range m.Digests {
			if b := bodies[d]; b != nil {
				l.Send(from, &message.Body{Batch: b})
			}
		}
	}
}

// bothVotes returns a Prepare and a Commit for a proposal.
func bothVotes(to int, m *message.PrePrepare) []Outgoing {
	n := m.Batch.Header.N
	d := m.Batch.Digest
	return []Outgoing{
		{to, &message.Prepare{View: m.View, N: n, Digest: d}},
		{to, &message.Commit{View: m.View, N: n, Digest: d}},
	}
}

// gaps skips sequence numbers. Starting at a random proposal, it shifts all proposals of the view to higher
// numbers. (B6)
type gaps struct {
	swapping
	skipped map[uint64]uint64 // skipped holds the size of the gap in each view.
}

func (g *gaps) Send(l *Liar, to int, m message.Message) []Outgoing { return g.swap(l, to, m, g.shift) }

func (g *gaps) shift(l *Liar, m *message.PrePrepare) *message.Batch {
	if g.skipped[m.View] == 0 {
		if l.Rand.IntN(6) != 0 {
			return nil
		}
		g.skipped[m.View] = pick(l.Rand, 1, 1, 2, l.Plan.Window/2)
	}
	l.countLie("B06 proposal after a gap")
	return l.another(m, m.Batch.Header.N+g.skipped[m.View], m.Batch.Groups...)
}

// another returns a batch at n with the same timestamp as the proposal m.
func (l *Liar) another(m *message.PrePrepare, n uint64, groups ...request.GroupView) *message.Batch {
	return l.Batch(n, m.Batch.Header.WallUS, groups...)
}

// outside proposes the core's requests a second time, at a sequence number beyond the window or at its very
// end. (B7)
type outside struct{ swapping }

func (o *outside) Send(l *Liar, to int, m message.Message) []Outgoing {
	return o.double(l, to, m, func(l *Liar, m *message.PrePrepare) *message.Batch {
		top := l.h.core.Info().LowWatermark + l.Plan.Window
		n := top + 1
		what := "above the window"
		switch l.Rand.IntN(8) {
		case 0:
			n = math.MaxUint64
			what = "above all windows"
		case 1:
			n = 1 << 40
			what = "above all windows"
		case 2:
			n = top + l.Plan.Window
		case 3, 4:
		case 5:
			n = top
			what = "at the end of the window"
		default:
			return nil
		}
		l.countLie("B07 proposal " + what)
		return l.another(m, n, m.Batch.Groups...)
	})
}

// reusing proposes the core's requests a second time at lower sequence numbers, which were already proposed,
// were decided by the new view, or are below the watermark. After each of its own new views, it also proposes
// new batches at the numbers that the new view decides. (B8)
type reusing struct {
	swapping
	after map[uint64][]*message.PrePrepare // after holds the proposals that follow each new view, by view.
}

func (r *reusing) Send(l *Liar, to int, m message.Message) []Outgoing {
	if nv, ok := m.(*message.NewView); ok && l.own(m) {
		out := []Outgoing{{to, m}}
		for _, x := range cached(&r.after, nv.View, func() []*message.PrePrepare { return l.decided(nv) }) {
			out = append(append(out, Outgoing{To: to, Msg: x}), bothVotes(to, x)...)
		}
		return out
	}
	return r.double(l, to, m, func(l *Liar, m *message.PrePrepare) *message.Batch {
		n := m.Batch.Header.N
		back := 1 + l.Rand.Uint64N(l.Plan.Interval)
		if back >= n || l.Rand.IntN(2) == 1 {
			return nil
		}
		l.countLie("B08 proposal at a number used before")
		return l.another(m, n-back, m.Batch.Groups...)
	})
}

// decided returns new proposals for some of the sequence numbers that a new view decides.
func (l *Liar) decided(m *message.NewView) (list []*message.PrePrepare) {
	d := decide(l.Plan, l.named(m))
	for n := d.h + 1; n <= d.top; n++ {
		if d.ok && l.Rand.IntN(2) == 0 {
			l.countLie("B08 proposal at a number that the new view decides")
			list = append(list, &message.PrePrepare{View: m.View, Batch: l.Batch(n, l.h.clock(), l.Group("put k1 reused"))})
		}
	}
	return list
}

// wrongTimes proposes timestamps that are far from its clock, near the limit of what the others accept, or
// earlier than those it has already proposed. (B13)
type wrongTimes struct {
	swapping
	last int64
}

func (w *wrongTimes) Send(l *Liar, to int, m message.Message) []Outgoing {
	return w.swap(l, to, m, w.changeTime)
}

func (w *wrongTimes) changeTime(l *Liar, m *message.PrePrepare) *message.Batch {
	h := &m.Batch.Header
	at := h.WallUS
	switch k := l.Rand.IntN(30); {
	case k == 0:
		at = pick(l.Rand, 0, -1, math.MinInt64, math.MaxInt64, at+math.MinInt64)
		l.countLie("B13 impossible time")
	case k == 1:
		at += pick[int64](l.Rand, -1, 1) * between(l.Rand, 2*l.Plan.MaxDrift, 1000*l.Plan.MaxDrift)
		l.countLie("B13 time far off")
	case k < 7:
		at += pick[int64](l.Rand, -1, 1) * between(l.Rand, l.Plan.MaxDrift*3/4, l.Plan.MaxDrift*5/4)
		l.countLie("B13 time near the limit")
	case k < 17 && w.last != 0:
		at = max(w.last, at-l.Plan.MaxDrift*3/4) - between(l.Rand, 0, tick)
		l.countLie("B13 time that decreases")
	default:
		return nil
	}
	w.last = at
	return l.Batch(h.N, at, m.Batch.Groups...)
}
