package sim

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// This file contains helpers that several behaviours share.

// countLie counts a lie in the coverage of the run.
func (l *Liar) countLie(what string) { l.w.cover.add("lie: " + what) }

// timeout returns the first timeout of the plan in microseconds.
func (l *Liar) timeout() int64 { return int64(l.Plan.Timeout) * tick }

// cached returns (*m)[key]. If the key is missing, it first calls create and stores the result.
func cached[K comparable, V any](m *map[K]V, key K, create func() V) V {
	v, ok := (*m)[key]
	if !ok {
		if *m == nil {
			*m = map[K]V{}
		}
		v = create()
		(*m)[key] = v
	}
	return v
}

// setOf is a set. Its zero value is empty.
type setOf[T comparable] map[T]bool

// add adds x and reports whether it is new.
func (s *setOf[T]) add(x T) bool {
	if (*s)[x] {
		return false
	}
	if *s == nil {
		*s = setOf[T]{}
	}
	(*s)[x] = true
	return true
}

// invented returns a digest that matches no batch or state. All liars of a run invent the same digest for the
// same n.
func (l *Liar) invented(n uint64) crypto.Digest {
	return clusterID.Hash(crypto.TagOpen, crypto.AppendU64(crypto.AppendU64(nil, l.Plan.Seed), n))
}

// recruit adds a behaviour to all liars of the run that do not have it yet.
func recruit[B Behaviour](l *Liar, create func() B) {
	for _, o := range l.Liars {
		if !slices.ContainsFunc(o.behaviours, func(b Behaviour) bool { _, ok := b.(B); return ok }) {
			o.behaviours = append(o.behaviours, create())
		}
	}
}

// forceViewChanges schedules a few handovers by all replicas before the faults end, so that the liars get to
// be primary. Only the first call in a run has any effect.
func (l *Liar) forceViewChanges() {
	if l.viewChangesForced {
		return
	}
	l.viewChangesForced = true
	k := int64(2 + l.Rand.IntN(l.N))
	for i := range k {
		l.w.at((i+1)*l.Plan.End/(k+1), func() {
			l.w.trace.line(l.w, "for the liars, all are asked to hand over")
			for _, h := range l.w.hosts {
				h.beginFault(&Fault{Kind: Drain})
			}
		})
	}
}

// resigning gives up each view that it leads after a while, like a replica that shuts down. It does so while
// a proposal is in flight to only some replicas. The view change then finds batches that some replicas have
// prepared, some have only accepted, and some have never seen.
type resigning struct {
	Honest
	at        int64 // at is the earliest time to resign, or zero if the liar is not the primary.
	leaving   bool
	receivers uint64 // receivers has a bit for each replica that gets the last proposals.
}

// Tick gives up the liar's own view when its time has come.
func (r *resigning) Tick(l *Liar) {
	l.forceViewChanges()
	switch {
	case !l.leads():
		r.at = 0
		r.leaving = false
	case r.at == 0:
		r.at = l.w.now + between(l.Rand, l.timeout()/4, 2*l.timeout())
		r.receivers = l.Rand.Uint64()
	case l.w.now >= r.at+l.timeout(): // There has been nothing to propose.
		r.resign(l)
	}
}

// Send withholds the last proposals from some replicas. The first such proposal schedules the resignation.
func (r *resigning) Send(l *Liar, to int, m message.Message) []Outgoing {
	if x, ok := m.(*message.PrePrepare); ok && r.at > 0 && l.w.now >= r.at && x.View == l.view() {
		if !r.leaving {
			r.leaving = true
			net := &l.Plan.Net
			l.w.after(between(l.Rand, 0, 3*(net.Delay+net.Jitter)+l.Plan.Disk), func() { r.resign(l) })
		}
		if r.receivers&(1<<to) == 0 {
			return nil
		}
	}
	return []Outgoing{{to, m}}
}

func (r *resigning) resign(l *Liar) {
	if !l.h.down && l.leads() {
		l.h.enqueueInput(consensus.Input{Kind: consensus.InDrain})
		r.at = l.w.now + 6*l.timeout()
	}
}
