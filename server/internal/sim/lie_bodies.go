package sim

import (
	"bytes"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// twins describes a second batch for the same view and sequence number, and who receives it.
type twins struct {
	second    *message.Batch
	receivers uint64 // receivers has a bit for each replica that gets the second batch.
}

// equivocating proposes one batch to half of the replicas, and a different batch with the same sequence
// number to the rest (B1). If votes is set, it also votes for whichever batch the receiver got (B2).
type equivocating struct {
	Honest
	votes bool
}

// Send proposes two batches, and votes for the one that the receiver got.
func (e *equivocating) Send(l *Liar, to int, m message.Message) []Outgoing {
	out := []Outgoing{{to, m}}
	if pp, ok := m.(*message.PrePrepare); ok {
		if t := l.twinsOf(pp); t.receivers&(1<<to) != 0 {
			second := &message.PrePrepare{View: pp.View, Batch: t.second}
			out[0].Msg = second
			if e.votes { // The core never votes for the second batch.
				out = append(out, bothVotes(to, second)...)
			}
		}
	} else if v, ok := voteIn(m); ok && e.votes {
		if t := l.twins[slot{view: v.View, n: v.N}]; t != nil && t.receivers&(1<<to) != 0 {
			v.Digest = t.second.Digest
			out[0].Msg = v.message()
		}
	}
	return out
}

func (l *Liar) twinsOf(m *message.PrePrepare) *twins {
	h := &m.Batch.Header
	return cached(&l.twins, slot{view: m.View, n: h.N}, func() *twins {
		t := &twins{second: l.Batch(h.N, h.WallUS+1, m.Batch.Groups...)}
		for i, k := range l.Rand.Perm(l.N) {
			if i%2 == 0 {
				t.receivers |= 1 << k
			}
		}
		return t
	})
}

// someCorrect draws k replicas that do not lie, and returns them as a bit set.
func (l *Liar) someCorrect(k int) (set uint64) {
	others := l.Correct()
	for _, i := range l.Rand.Perm(len(others))[:min(k, len(others))] {
		set |= 1 << others[i]
	}
	return set
}

// falseBodies sends some replicas proposals with a wrong or invalid body, and answers queries for bodies with wrong
// ones. (B3)
type falseBodies struct {
	Honest
	sent map[proposal]twins
	last *message.Batch
}

func (f *falseBodies) Send(l *Liar, to int, m message.Message) []Outgoing {
	switch m := m.(type) {
	case *message.PrePrepare:
		x := cached(&f.sent, proposalOf(m), func() (t twins) {
			if l.Rand.IntN(3) == 0 {
				t.receivers = l.someCorrect(pick(l.Rand, 1, l.F, l.F+1, l.N))
				t.second = spoil(l, m.Batch)
			}
			return t
		})
		f.last = m.Batch
		if x.receivers&(1<<to) != 0 {
			l.countLie("B03 proposal with a false body")
			return []Outgoing{{to, &message.PrePrepare{View: m.View, Batch: x.second}}}
		}
	case *message.Body:
		l.countLie("B03 false body in an answer")
		if f.last != nil && l.Rand.IntN(2) == 0 {
			return []Outgoing{{to, &message.Body{Batch: f.last}}} // This body is valid, but is the wrong one.
		}
		return []Outgoing{{to, &message.Body{Batch: spoil(l, m.Batch)}}}
	}
	return []Outgoing{{to, m}}
}

// spoil turns a valid batch into an invalid one. Receivers look only at its header and body.
func spoil(l *Liar, b *message.Batch) *message.Batch {
	x := *b
	switch l.Rand.IntN(7) {
	case 0: // Reorder the groups, or change a byte if that makes no difference.
		groups := slices.Clone(b.Groups)
		slices.Reverse(groups)
		x.Body = l.Batch(b.Header.N, b.Header.WallUS, groups...).Body
		if bytes.Equal(x.Body, b.Body) {
			x.Body[len(x.Body)-1]++
		}
	case 1:
		x.Body = l.Batch(b.Header.N, b.Header.WallUS, l.Group("put k0 false")).Body
	case 2:
		x.Header.GroupsRoot[l.Rand.IntN(32)]++
	case 3:
		x.Header.Count++
	case 4:
		x.Body = append(bytes.Clone(b.Body), 0)
		x.Header.Bytes++
	case 5:
		x.Body = b.Body[:len(b.Body)-1]
	case 6: // Encode the batch correctly, but with the wrong epoch.
		x.Header.Epoch++
	}
	x.Digest = x.Header.Digest(clusterID)
	return &x
}

// withheldBodies votes for batches that nobody can fetch from it: it proposes them to only some replicas or to none,
// and serves no bodies. (B4)
type withheldBodies struct {
	Honest
	receivers map[proposal]uint64 // receivers holds the bit set of replicas that get each proposal.
}

func (w *withheldBodies) Send(l *Liar, to int, m message.Message) []Outgoing {
	switch m := m.(type) {
	case *message.PrePrepare:
		if cached(&w.receivers, proposalOf(m), l.receiversOfBody)&(1<<to) == 0 {
			return bothVotes(to, m)
		}
	case *message.Body:
		l.countLie("B04 body not served")
		return nil
	}
	return []Outgoing{{to, m}}
}

func (l *Liar) receiversOfBody() uint64 {
	switch k := l.Rand.IntN(10); {
	case k == 0:
		l.countLie("B04 proposal to nobody")
		return 0 // Not even other liars get the proposal, because their cores would vote for it.
	case k < 4:
		l.countLie("B04 proposal to one")
		return l.replicas | l.someCorrect(1)
	case k < 7:
		l.countLie("B04 proposal to all but f")
		return l.replicas | l.someCorrect(l.N-len(l.Liars)-l.F)
	}
	return ^uint64(0)
}

// lessThanQuorum proposes each batch to one correct replica fewer than a quorum, choosing them anew each
// time. It sends its votes to everyone, only to those replicas, or to nobody. (B5)
type lessThanQuorum struct {
	Honest
	sent map[proposal]partialProposal
}

// partialProposal holds the bit sets of the replicas that get a proposal, and of those that get the votes for it.
type partialProposal struct{ proposed, voted uint64 }

func (q *lessThanQuorum) Send(l *Liar, to int, m message.Message) []Outgoing {
	if pp, ok := m.(*message.PrePrepare); ok {
		x := cached(&q.sent, proposalOf(pp), func() partialProposal {
			l.countLie("B05 proposal to q-1")
			set := l.replicas | l.someCorrect(l.Q-1)
			return partialProposal{proposed: set, voted: pick(l.Rand, 0, set, ^uint64(0))}
		})
		if x.proposed&(1<<to) == 0 {
			return nil
		}
	} else if v, ok := voteIn(m); ok {
		if x, ok := q.sent[proposal{view: v.View, digest: v.Digest}]; ok && x.voted&(1<<to) == 0 {
			return nil
		}
	}
	return []Outgoing{{to, m}}
}
