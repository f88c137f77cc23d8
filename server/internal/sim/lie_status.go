package sim

import (
	"bytes"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// falseStatus sends a Status that claims to lack everything, claims to be far ahead, or is random. It switches
// between these kinds from time to time. (B36)
type falseStatus struct {
	Honest
	kind int
}

func (f *falseStatus) Tick(l *Liar) {
	f.kind = l.Rand.IntN(5)
	l.pause(1, 4*l.timeout())
}

// Send falsifies each Status that goes to a correct replica. It spares other liars, because two liars would
// answer each other's Status immediately and for ever.
func (f *falseStatus) Send(l *Liar, to int, m message.Message) []Outgoing {
	s, ok := m.(*message.Status)
	if !ok || l.Plan.lies(to) {
		return []Outgoing{{to, m}}
	}

	x := *s
	far := l.Rand.Uint64() >> l.Rand.IntN(60)
	what := "status that lacks everything"
	switch f.kind {
	case 0:
		x = message.Status{Status: s.Status, WantStatus: true}
	case 1: // Stay in the current view, so that votes and proposals are resent.
		x = message.Status{View: s.View, VCView: s.VCView, Status: message.Normal, WantStatus: true, Probe: true}
		x.H = s.H
		x.LastExecuted = s.H
		x.LastCommitted = s.H
	case 2:
		x.View = s.View + far
		x.VCView = s.VCView + far
		what = "status of a far view"
	case 3:
		x.H = s.H + far
		x.LastExecuted = s.LastExecuted + far
		x.LastCommitted = s.LastCommitted + far
		what = "status of far numbers"
	default:
		x.Status = message.ReplicaStatus(l.Rand.IntN(7))
		x.H = far
		x.LastExecuted = ^far
		x.LastCommitted = ^uint64(0) - uint64(l.Rand.IntN(2))
		x.HasBody = far
		x.Prepared = ^far
		x.Committed = far << 1
		x.ViewChanges = ^far
		x.Accepted = make([]uint64, l.Rand.IntN(message.StatusSpan+2)) // Occasionally this is one entry too many.
		x.HighestVote = message.PQ{N: far, View: ^far}
		x.HighestViewChange = ^uint64(0)
		what = "random status"
	}

	l.countLie("B36 " + what)
	x.SeenYou = l.Rand.IntN(2) == 0 // This delays replicas that ask whether they are new.
	return []Outgoing{{to, &x}}
}

// queryFlood sends queries of all kinds to all replicas, all the time. (B36)
type queryFlood struct{ Honest }

func (q *queryFlood) Tick(l *Liar) {
	l.pause(1, l.timeout()/16)
	l.countLie("B36 flood of queries")
	to := l.Rand.IntN(l.N)
	m := l.query()
	for range 3 {
		l.Send(to, m)
	}
}

// query returns a query of a random kind, often with sizes at or just beyond the limits.
func (l *Liar) query() message.Message {
	info := l.h.core.Info()
	stable := l.h.core.Certificate()
	n := pick(l.Rand, stable.N(), info.LowWatermark, l.Rand.Uint64())
	switch l.Rand.IntN(8) {
	case 0:
		m := &message.FetchBody{}
		for i := range message.MaxFetch + l.Rand.IntN(2) {
			d := l.invented(uint64(i))
			if k := len(l.Batches); k > 0 && i%8 != 0 {
				d = l.Batches[l.Rand.IntN(k)].Digest
			}
			m.Digests = append(m.Digests, d)
		}
		return m
	case 1:
		first := pick(l.Rand, 0, 1, info.LastCommitted, ^uint64(0)-8)
		size := pick[uint64](l.Rand, 8, message.MaxCommitted-1, message.MaxCommitted)
		return &message.FetchCommitted{From: first, To: first + size}
	case 2:
		ref := message.ViewChangeRef{Replica: message.ReplicaID(l.Rand.IntN(l.N + 1)), Digest: l.invented(n)}
		if k := len(l.NewViews); k > 0 {
			nv := l.NewViews[l.Rand.IntN(k)]
			ref = nv.ViewChanges[l.Rand.IntN(len(nv.ViewChanges))]
		}
		return &message.FetchViewChange{Ref: ref, View: l.view()}
	case 3:
		return &message.FetchCertificate{Epoch: uint64(l.Rand.IntN(2))}
	case 4:
		var d crypto.Digest
		if len(stable.Votes) > 0 {
			d = stable.Votes[0].Digest
		}
		return &message.FetchManifest{N: n, Digest: d}
	case 5:
		m := &message.FetchNodes{N: n, Component: l.component(), Level: uint32(l.Rand.IntN(6)), Indexes: l.indexes()}
		m.Prints = make([]byte, pick(l.Rand, 0, 1, 32*len(m.Indexes)))
		return m
	case 6:
		m := &message.FetchPieces{N: n, Component: l.component(), Indexes: l.indexes()}
		m.Offset = pick(l.Rand, 0, 0, l.Rand.Uint64())
		m.Prints = bytes.Repeat([]byte{0, 1, 2, 3}, l.Rand.IntN(len(m.Indexes)+1)) // Each print has one entry.
		m.Since = pick(l.Rand, 0, n, l.Rand.Uint64())
		return m
	}
	return &message.FetchReply{Client: l.w.clients[l.Rand.IntN(len(l.w.clients))].name, Number: l.Rand.Uint64N(4000)}
}

// component returns one of the three components, or an invalid one.
func (l *Liar) component() message.Component { return message.Component(l.Rand.IntN(5)) }

// indexes returns a list of indexes that may be empty or one entry too long. Most of the indexes exist.
func (l *Liar) indexes() []uint32 {
	list := make([]uint32, pick(l.Rand, 0, 1, 1, 4, 16, 16, 32, message.MaxIndexes+1))
	first := pick(l.Rand, 0, 0, l.Rand.Uint32N(4096), l.Rand.Uint32())
	for i := range list {
		list[i] = first + uint32(i)
	}
	return list
}

// expensiveQueries floods one replica after another with the queries that are most expensive to answer. It
// asks for bodies that nobody has, all committed batches, view changes, certificates, and everything that an
// empty replica would lack. (B45)
//
// Computation takes no time in the simulator, so the cost of a search is measured by the tests of
// server/internal/consensus instead. What the simulator can show is whether unbounded answers delay other messages.
type expensiveQueries struct {
	Honest
	victim, ticks int
	next          int64 // next is the time of the next flood.
}

// floodTicks is the duration of one flood, in ticks.
const floodTicks = 16

func (q *expensiveQueries) Tick(l *Liar) {
	if q.ticks%floodTicks == 0 {
		q.victim = pick(l.Rand, l.Correct()...)
		q.next = l.w.now + between(l.Rand, floodTicks*tick, 8*l.timeout())
		l.countLie("B45 flood of expensive queries")
	}
	ref := message.ViewChangeRef{Replica: message.ReplicaID(q.victim), Digest: l.invented(0)}
	unknown := &message.FetchBody{Digests: make([]crypto.Digest, message.MaxFetch)}
	for i := range unknown.Digests {
		unknown.Digests[i] = l.invented(uint64(i))
	}
	queries := []message.Message{
		unknown,
		&message.FetchCommitted{From: 1, To: message.MaxCommitted},
		&message.FetchViewChange{Ref: ref, View: l.view()},
		&message.FetchCertificate{},
		&message.Status{View: l.view(), VCView: l.view(), Status: message.Normal, WantStatus: true},
	}
	for range 4 {
		for _, m := range queries {
			l.Send(q.victim, m)
		}
	}
	q.ticks++
	if q.ticks%floodTicks == 0 {
		l.pauseEnd = q.next
	}
}
