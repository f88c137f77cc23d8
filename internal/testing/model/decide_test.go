package model

import "fmt"

// An opening is what a new view says about n.
type opening struct {
	kind   int
	digest digest
}

const (
	beyond         = iota // n is above the first window of the view, or the view is the first of its epoch.
	free                  // n is in the first window, and above max-s.
	chosen                // Conditions A1 and A2 selected the digest, or condition B chose the null batch.
	uncontradicted        // Rule 2 selected the digest.
)

func (o opening) String() string {
	return "enters a view that " + [...]string{
		beyond:         "begins more than a window below n",
		free:           "leaves n free",
		chosen:         fmt.Sprint("chooses ", o.digest),
		uncontradicted: fmt.Sprint("selects ", o.digest, " by rule 2"),
	}[o.kind]
}

func (m *model) count(s *state, ok func(replica) bool) (n int) {
	for _, r := range s.replicas[:m.correct] {
		if ok(r) {
			n++
		}
	}
	return n
}

// conditionA1 reports whether A1 holds for (d, v) if the given number of liars support it.
func (m *model) conditionA1(s *state, d digest, v, liars int) bool {
	return m.count(s, func(r replica) bool { pd, pv := r.p(); return pv < v || pv == v && pd == d })+liars >= m.q
}

// conditionA2 reports whether A2 holds for (d, v) without the liars.
func (m *model) conditionA2(s *state, d digest, v int) bool {
	return m.count(s, func(r replica) bool { return r.get(d) >= v }) > m.f
}

func unprepared(r replica) bool { return r.get(pView) == 0 }

func (m *model) conditionB(s *state, liars int) bool { return m.count(s, unprepared)+liars >= m.q }

func (m *model) rule2(s *state, d digest, liars int) bool {
	agree := m.count(s, func(r replica) bool { pd, pv := r.p(); return pv == 0 || pd == d })
	return m.uncontradicted && agree+liars >= m.q
}

// openings returns all that valid new views can say about n after s. The primary picks the view changes, and the liars
// write theirs to suit it, so every choice is taken to be possible if its conditions can be met. That ignores the
// order in which candidates are tried, which can only add runs.
func (m *model) openings(s *state) (all []opening) {
	if m.count(s, func(r replica) bool { return r.get(reached) == 0 })+m.f >= m.q {
		all = append(all, opening{kind: beyond})
	}
	// n stays free if at most f of the view changes have an entry in Q. An entry with M digests does not prevent that,
	// because backups also accept the first version of the decision procedure.
	blank := m.count(s, func(r replica) bool { return r.get(anyQ) == 0 })
	if m.conditionB(s, m.f) && blank+m.f >= m.q-m.f {
		all = append(all, opening{kind: free})
	}
	for d := range m.batches + 1 {
		highest := s.highest.get(d) // This is the highest view for which the liars can satisfy A2.
		if highest > 0 && m.conditionA1(s, d, highest, m.f) || d == null && m.conditionB(s, m.f) {
			all = append(all, opening{chosen, d})
		}
		if m.rule2(s, d, m.f) {
			all = append(all, opening{uncontradicted, d})
		}
	}
	return all
}

// decides reports whether a correct primary can make a new view while the liars are silent.
func (m *model) decides(s *state) bool {
	return m.conditionB(s, 0) || m.count(s, func(r replica) bool {
		d, v := r.p()
		return v > 0 && (m.conditionA1(s, d, v, 0) && m.conditionA2(s, d, v) || m.rule2(s, d, 0) && s.stored.has(d))
	}) > 0
}

// A flaw is a kind of state that must not be reachable.
type flaw string

const (
	fork      flaw = "two batches are committed"
	undecided flaw = "the correct replicas cannot make a new view"
	bodiless  flaw = "a correct primary can be made to select a batch that no correct replica has"
	invented  flaw = "a batch is committed that no correct replica has checked"
)

func (m *model) flaws(s *state) (all []flaw) {
	if s.committed&(s.committed-1) != 0 {
		all = append(all, fork)
	}
	if !m.decides(s) {
		all = append(all, undecided)
	}
	for _, o := range m.openings(s) {
		if o.kind == chosen && !s.stored.has(o.digest) {
			all = append(all, bodiless)
		}
	}
	if s.committed&^s.checked != 0 {
		all = append(all, invented)
	}
	return all
}
