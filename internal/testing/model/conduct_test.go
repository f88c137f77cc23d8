package model

import (
	"fmt"
	"slices"
)

// A design says which votes leave before their records are durable, and which rules make up for that. The zero value is
// the design of server/consensus.
type design struct {
	earlyPrepare, earlyCommit bool

	abstain        bool // Rule 1: after a crash, a replica accepts no proposal up to h+L in its view.
	uncontradicted bool // Rule 2: a new view may select a digest if a quorum has prepared no other.
	firstWindow    bool // Rule 3: in the first window of a new view, a Prepare still waits for its record.
	// bodyFirst keeps a digest that rule 2 selects out of a backup's Q until the backup has the body. Otherwise only the
	// primary is required to have it.
	bodyFirst bool
}

// records holds what a replica has recorded about n in one view.
type records struct {
	q        set // q holds the digest that RecNewView or RecAccept added to Q.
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
	crashed bool
}

// conducts returns the outcomes of all sequences of steps that a replica can take in a view that begins with o. It
// assumes that the Prepares of the others arrive whenever they are needed. successors checks that they were sent.
func (m *model) conducts(o opening) (all []conduct) {
	var start process
	if o.kind == chosen || o.kind == uncontradicted && !m.bodyFirst {
		start.memory.q = only(o.digest) // See acceptSelected and takeNewView in server/consensus.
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
	fresh := o.kind == free || o.kind == beyond
	abstains := m.abstain && p.crashed
	for d := range m.batches + 1 {
		offered := fresh && d != null && !abstains || !fresh && d == o.digest
		step(offered && p.memory.accepted == 0, fmt.Sprint("accepts ", d), func(p *process) {
			p.memory.q, p.memory.accepted = only(d), only(d)
			if fresh {
				p.checked |= only(d)
			}
		})
	}
	early := m.earlyPrepare && (o.kind == beyond || o.kind == free && !m.firstWindow)
	step(early || p.disk.accepted != 0, "sends Prepare", func(p *process) { p.prepares |= p.memory.accepted })
	step(p.prepares&p.memory.accepted != 0, "is prepared", func(p *process) { p.memory.prepared = p.memory.accepted })
	step(m.earlyCommit || p.disk.prepared != 0, "sends Commit", func(p *process) { p.commits |= p.memory.prepared })
	step(true, "syncs", func(p *process) { p.disk = p.memory })
	step(true, "crashes", func(p *process) { p.memory, p.crashed = p.disk, true })
}
