package model

import (
	"fmt"
	"slices"
)

// A design is a variant of the protocol. The zero value is classic PBFT as server/internal/consensus implements it.
type design struct {
	// These fields send a vote before its record is durable.
	unsyncedPrepare, unsyncedCommit bool

	early      bool // early also commits a batch on the Prepares of all replicas.
	missing    int  // missing is the number of those Prepares that an early commit may lack.
	candidates candidates
	// twoNewViews lets a replica record a new view that it does not enter, besides the one that it does.
	twoNewViews bool
}

// candidates says where the decision procedure looks for the entries to which it applies conditions A1 and A2.
type candidates int

const (
	fromP      candidates = iota // It tries the entries of P.
	fromPThenQ                   // It tries the entries of P, and those of Q only in place of condition B.
	fromQ                        // It tries the entries of Q, highest view first.
)

// records holds what a replica has recorded about n in one view.
type records struct {
	q        set // q holds the digest that RecNewView or RecAccept added to Q.
	stray    set // stray holds the digest that a second RecNewView added to Q.
	accepted set // accepted holds the digest of RecAccept, which includes the body.
	prepared set // prepared holds the digest of RecPrepared.
}

// deeds holds what a replica has done in one view. No crash undoes them.
type deeds struct{ checked, prepares, commits set }

// A conduct is the outcome of one view at one replica.
type conduct struct {
	records
	deeds
	story string // story is a shortest sequence of steps with this outcome.
}

// A process is a replica in the middle of a view.
type process struct {
	memory, disk records
	deeds
}

// conducts returns the outcomes of all sequences of steps that a replica can take in a view that begins with o. It
// assumes that the Prepares of the others arrive whenever they are needed. successors checks that they were sent.
func (m *model) conducts(o opening) (all []conduct) {
	var start process
	if o.kind == chosen {
		start.memory.q = only(o.digest) // See acceptSelected and takeNewView in server/internal/consensus.
		start.disk = start.memory
	}
	stories := map[process]string{start: o.String()}
	for queue := []process{start}; len(queue) > 0; queue = queue[1:] {
		p := queue[0]
		if p.memory == p.disk { // The replica may leave the view here.
			all = addConduct(all, conduct{p.disk, p.deeds, stories[p]})
		}
		m.steps(o, p, func(next process, step string) {
			if stories[next] == "" {
				stories[next] = stories[p] + ", " + step
				queue = append(queue, next)
			}
		})
	}
	return all
}

// addConduct adds c unless another conduct covers it. A conduct covers one that differs only in sending fewer votes,
// since the network may lose votes anyway.
func addConduct(all []conduct, c conduct) []conduct {
	covers := func(a, b conduct) bool {
		return a.records == b.records && a.checked == b.checked && b.prepares&^a.prepares == 0 &&
			(a.commits == b.commits || b.commits == 0 && a.commits == b.prepared)
	}
	if slices.ContainsFunc(all, func(old conduct) bool { return covers(old, c) }) {
		return all
	}
	return append(slices.DeleteFunc(all, func(old conduct) bool { return covers(c, old) }), c)
}

// steps calls take for each step that p can take. A body may arrive at any time or never, because a liar has them all.
func (m *model) steps(o opening, p process, take func(process, string)) {
	step := func(enabled bool, name string, change func(*process)) {
		if next := p; enabled {
			change(&next)
			take(next, name)
		}
	}
	fresh := o.kind == free
	for d := range m.batches + 1 {
		offered := fresh && d != null || !fresh && d == o.digest
		step(offered && p.memory.accepted == 0, fmt.Sprint("accepts ", d), func(p *process) {
			p.memory.q, p.memory.accepted = only(d), only(d)
			if fresh {
				p.checked |= only(d)
			}
		})
	}
	mayPrepare := m.unsyncedPrepare || p.disk.accepted != 0
	step(mayPrepare, "sends Prepare", func(p *process) { p.prepares |= p.memory.accepted })
	step(p.prepares&p.memory.accepted != 0, "is prepared", func(p *process) { p.memory.prepared = p.memory.accepted })
	step(m.unsyncedCommit || p.disk.prepared != 0, "sends Commit", func(p *process) { p.commits |= p.memory.prepared })
	step(true, "syncs", func(p *process) { p.disk = p.memory })
	step(true, "crashes", func(p *process) { p.memory = p.disk })
}
