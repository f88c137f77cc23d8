package sim

import (
	"math"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// voteIn converts a Prepare or a Commit to a Vote. It returns false for any other message.
func voteIn(m message.Message) (Vote, bool) {
	switch m := m.(type) {
	case *message.Prepare:
		return Vote{View: m.View, N: m.N, Digest: m.Digest}, true
	case *message.Commit:
		return Vote{Commit: true, View: m.View, N: m.N, Digest: m.Digest}, true
	}
	return Vote{}, false
}

// message returns the vote as a message.
func (v Vote) message() message.Message {
	if v.Commit {
		return &message.Commit{View: v.View, N: v.N, Digest: v.Digest}
	}
	return &message.Prepare{View: v.View, N: v.N, Digest: v.Digest}
}

// inventedVotes votes for batches that nobody proposed, instead of or in addition to its core's votes. All
// liars vote for the same batches, and serve their bodies. (B14)
type inventedVotes struct{ Honest }

// unproposed returns the digest that the liars vote for at n. It belongs to the null batch, to no batch at
// all, or to a batch that no correct replica would accept from a primary.
func (l *Liar) unproposed(n uint64) crypto.Digest {
	switch n % 3 {
	case 0:
		return l.w.nullDigest(n)
	case 1:
		return l.invented(n)
	}
	b := cached(&l.Collusion.unproposed, n, func() *message.Batch {
		return l.Batch(n, l.h.clock()+10*l.Plan.MaxDrift, l.Group("put k0 unproposed"))
	})
	cached(&l.unproposedBodies, b.Digest, func() *message.Batch { return b })
	return b.Digest
}

func (inventedVotes) Send(l *Liar, to int, m message.Message) []Outgoing {
	out := []Outgoing{{to, m}}
	v, ok := voteIn(m)
	if !ok {
		return out
	}
	v.N += pick[uint64](l.Rand, 0, 0, 0, 1, l.Plan.Window/2)
	v.Digest = l.unproposed(v.N)
	k := l.Rand.IntN(4)
	if k == 0 {
		return out
	}
	l.countLie("B14 vote for an invented digest")
	lie := Outgoing{To: to, Msg: v.message()}
	return [][]Outgoing{{lie}, {lie, out[0]}, {out[0], lie}}[k-1]
}

func (inventedVotes) Receive(l *Liar, from int, m message.Message) []message.Message {
	l.serveBodies(from, m, l.unproposedBodies)
	return []message.Message{m}
}

// flippingVotes replaces a vote with several: for other digests, in other views, and repeats of the original. (B15)
type flippingVotes struct{ Honest }

func (flippingVotes) Send(l *Liar, to int, m message.Message) []Outgoing {
	v, ok := voteIn(m)
	if !ok || l.Rand.IntN(3) == 0 {
		return []Outgoing{{to, m}}
	}
	other := l.invented(v.N)
	for i := range l.Votes {
		if o := &l.Votes[i]; o.N == v.N && o.Digest != v.Digest {
			other = o.Digest
		}
	}
	var out []Outgoing
	for range 1 + l.Rand.IntN(4) {
		x := v
		if l.Rand.IntN(2) == 0 {
			x.Digest = other
		}
		x.View += pick[uint64](l.Rand, 0, 0, 0, 1, 2)
		x.View -= min(x.View, pick[uint64](l.Rand, 0, 0, 1))
		x.Commit = x.Commit != (l.Rand.IntN(4) == 0)
		if x != v {
			l.countLie("B15 vote that is not the core's")
		}
		out = append(out, Outgoing{To: to, Msg: x.message()})
	}
	return out
}

// farVotes adds votes for views and numbers that are far off. (B16)
type farVotes struct{ Honest }

func (farVotes) Send(l *Liar, to int, m message.Message) []Outgoing {
	out := []Outgoing{{to, m}}
	v, ok := voteIn(m)
	if !ok || l.Rand.IntN(6) != 0 {
		return out
	}
	switch l.Rand.IntN(4) {
	case 0:
		v.View = pick[uint64](l.Rand, math.MaxUint64, math.MaxUint64-1, 1<<40, v.View+1000)
	case 1:
		v.N = pick[uint64](l.Rand, math.MaxUint64, 1<<40, v.N+l.Plan.Window, 0)
	case 2:
		v.N = pick[uint64](l.Rand, math.MaxUint64, l.h.core.Info().LowWatermark+l.Plan.Window)
		v.View = math.MaxUint64
	case 3:
		v.Digest = crypto.Digest{}
		v.View = math.MaxUint64 // A receiver that stores view+1 could mistake this for no vote.
	}
	l.countLie("B16 vote for a huge view or number")
	return append(out, Outgoing{To: to, Msg: v.message()})
}

// earlyVotes sends a Prepare and a Commit as soon as it hears of a batch, without being prepared or even
// having the proposal. (B17)
type earlyVotes struct {
	Honest
	voted setOf[proposal]
	mute  bool // mute makes the liar prepare only every second batch, while still committing all of them.
}

// Send adds a Commit to the liar's own proposals, and drops some Prepares.
func (e *earlyVotes) Send(l *Liar, to int, m message.Message) []Outgoing {
	out := []Outgoing{{to, m}}
	switch m := m.(type) {
	case *message.PrePrepare:
		l.countLie("B17 commit together with the proposal")
		return append(out, bothVotes(to, m)[1])
	case *message.Prepare:
		if e.mute && m.N%2 == 0 {
			return nil
		}
	}
	return out
}

// Receive votes for what another replica proposes or prepares.
func (e *earlyVotes) Receive(l *Liar, _ int, m message.Message) []message.Message {
	in := []message.Message{m}
	v, ok := voteIn(m)
	if pp, proposed := m.(*message.PrePrepare); proposed && pp.Batch != nil {
		v = Vote{View: pp.View, N: pp.Batch.Header.N, Digest: pp.Batch.Digest}
		ok = true
	}
	if !ok || v.Commit || !e.voted.add(proposal{view: v.View, digest: v.Digest}) {
		return in
	}
	l.countLie("B17 votes without grounds")
	v.Commit = true
	l.Broadcast(v.message())
	v.Commit = false
	if !e.mute || v.N%2 == 1 {
		l.Broadcast(v.message())
	}
	return in
}
