package model

import (
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/internal/protocol"
)

// size bounds a search.
type size struct {
	replicas int
	batches  digest // batches is the number of digests besides null.
	views    int    // views counts the views in which something happens at n. If it is 0, there is no limit.
}

type model struct {
	design
	size
	f, q, correct int
	renamings     [][]digest
	menus         map[uint64][]conduct // menus caches the results of menu, by set of openings.
}

func newModel(d design, z size) *model {
	f := protocol.MaxFaulty(z.replicas)
	return &model{
		design: d, size: z, f: f, q: protocol.Quorum(z.replicas), correct: z.replicas - f,
		menus: map[uint64][]conduct{},
	}
}

// initial is the state before the first view. The null batch needs neither a body nor a check.
var initial = state{stored: only(null), checked: only(null)}

// menu returns what a replica can do in the view after s. A lying primary can give each replica a different new view.
func (m *model) menu(s *state) []conduct {
	openings, key := m.openings(s), uint64(0)
	for _, o := range openings {
		key |= 1 << (16*o.kind + int(o.digest))
	}
	if m.menus[key] == nil {
		all := []conduct{{story: "misses the view"}}
		for _, o := range openings {
			for _, c := range m.conducts(o) {
				all = addConduct(all, c)
			}
		}
		if m.twoNewViews {
			all = withStrays(all, openings)
		}
		m.menus[key] = all
	}
	return m.menus[key]
}

// withStrays adds the conducts of a replica that has also recorded another new view for the same view.
func withStrays(all []conduct, openings []opening) []conduct {
	for _, c := range all {
		for _, o := range openings {
			if x := c; o.kind == chosen && c.q != 0 && !c.q.has(o.digest) {
				x.stray, x.story = only(o.digest), fmt.Sprint("records a view that chooses ", o.digest, ", ", c.story)
				all = append(all, x)
			}
		}
	}
	return all
}

// successors visits every state in which the given view can end if it begins in s.
//
// Taking a whole view at once loses no schedule. A replica never votes below a view that it has asked for or entered,
// so the steps of any run can be sorted by view. Within a view, the replicas affect each other only through Prepares,
// and none has to wait before it sends its own, so the order of their steps does not matter.
func (m *model) successors(s state, view int, visit func(state, []*conduct)) {
	menu, picked := m.menu(&s), make([]*conduct, m.correct)
	var pick func(i, previous int)
	pick = func(i, previous int) {
		if i == m.correct {
			if next, ok := m.apply(s, view, picked); ok {
				visit(next, picked)
			}
			return
		}
		if i == 0 || s.replicas[i] != s.replicas[i-1] {
			previous = 0 // Otherwise the two replicas are alike, and one order of their conducts is enough.
		}
		for k := previous; k < len(menu); k++ {
			picked[i] = &menu[k]
			pick(i+1, k)
		}
	}
	pick(0, 0)
}

// apply returns the state after a view with the given conducts. It returns false if one of them relies on a quorum of
// Prepares that does not exist, even though the liars vote for everything.
func (m *model) apply(s state, view int, conducts []*conduct) (state, bool) {
	var prepares, commits [maxCorrect]set // Element k holds the digests with more than k votes from correct replicas.
	var accepted set
	need := m.q - m.f - 1
	for _, c := range conducts {
		accepted |= c.q | c.stray
		for k := m.correct - 1; k > 0; k-- {
			prepares[k] |= prepares[k-1] & c.prepares
			commits[k] |= commits[k-1] & c.commits
		}
		prepares[0] |= c.prepares
		commits[0] |= c.commits
	}
	s.committed |= commits[need]
	if m.early {
		s.committed |= prepares[m.correct-1-m.missing]
	}
	for i, c := range conducts {
		if (c.prepared|c.commits)&^prepares[need] != 0 {
			return s, false
		}
		r := s.replicas[i]
		if c.stray != 0 {
			r, s.highest = r.with(c.stray.first(), view), s.highest.with(c.stray.first(), view)
		}
		if c.q != 0 {
			r, s.highest = r.with(c.q.first(), view).with(anyQ, 1), s.highest.with(c.q.first(), view)
		}
		if m.early {
			if c.q != 0 {
				r = r.with(last, int(c.q.first())).with(outranks, int(only(m.batches+1)-1))
			}
			r = r.with(outranks, r.get(outranks)&^int(accepted))
		}
		if c.prepared != 0 {
			r = r.with(pView, view).with(pDigest, int(c.prepared.first()))
		}
		s.replicas[i], s.stored, s.checked = r, s.stored|c.accepted, s.checked|c.checked
	}
	return s, true
}

// A result holds what a search has found.
type result struct {
	parents map[state]state // parents maps each reachable state to the one before it.
	flaws   map[flaw]state  // flaws holds the first state with each flaw.
}

// search visits the reachable states, breadth first. It ends early if it finds the flaw until.
func (m *model) search(until flaw) result {
	m.renamings = renamings(m.batches)
	r := result{map[state]state{initial: initial}, map[flaw]state{}}
	level := []state{initial}
	for view := 1; len(level) > 0 && (m.views == 0 || view <= m.views); view++ {
		var next []state
		for _, s := range level {
			m.successors(s, latest, func(t state, _ []*conduct) {
				t = m.reduce(t)
				if _, seen := r.parents[t]; seen {
					return
				}
				r.parents[t], next = s, append(next, t)
				for _, f := range m.flaws(&t) {
					if _, seen := r.flaws[f]; !seen {
						r.flaws[f] = t
					}
				}
			})
			if _, found := r.flaws[until]; found {
				return r
			}
		}
		level = next
	}
	return r
}

// explain returns a shortest run that leads to a flaw. It replays the run without reductions, so that the replicas and
// digests keep their names.
func (m *model) explain(r result, f flaw) string {
	var path []state
	for s := r.flaws[f]; s != initial; s = r.parents[s] {
		path = append(path, s)
	}
	var b strings.Builder
	s := initial
	for view := 1; view <= len(path); view++ {
		found := false
		m.successors(s, view, func(t state, conducts []*conduct) {
			if found || m.reduce(t) != path[len(path)-view] {
				return
			}
			s, found = t, true
			for i, c := range conducts {
				fmt.Fprintf(&b, "\nview %d: replica %d %s", view, i, c.story)
			}
		})
	}
	return fmt.Sprintf("%s:%s", f, &b)
}
