package model

import (
	"fmt"
	"math/bits"
	"slices"
)

// An opening is what a new view says about n.
type opening struct {
	kind   int
	digest digest
}

const (
	free   = iota // n is above max-s.
	chosen        // Conditions A1 and A2 selected the digest, or condition B chose the null batch.
)

func (o opening) String() string {
	if o.kind == free {
		return "enters a view that leaves n free"
	}
	return fmt.Sprint("enters a view that chooses ", o.digest)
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

// comesFirst reports whether a primary can pick q-f correct replicas that satisfy A1 for (d, v), and among which no
// other digest satisfies A2 with a higher view. With v = 0, they satisfy B. It sees only the last entry of each Q,
// which can only add runs.
func (m *model) comesFirst(s *state, d digest, v int) bool {
	for members := range uint(1) << m.correct {
		ok := bits.OnesCount(members) == m.q-m.f
		var higher [last]int
		for i, r := range s.replicas[:m.correct] {
			if members>>i&1 == 0 {
				continue
			}
			pd, pv := r.p()
			ok = ok && (pv == 0 || pv < v || pv == v && pd == d)
			if set(r.get(outranks)).has(d) || v == 0 && r.get(anyQ) != 0 && digest(r.get(last)) != d {
				higher[r.get(last)]++
			}
		}
		if ok && slices.Max(higher[:]) <= m.f {
			return true
		}
	}
	return false
}

// openings returns all that valid new views can say about n after s. The primary picks the view changes, and the liars
// write theirs to suit it, so every choice is taken to be possible if its conditions can be met. Apart from
// comesFirst, that ignores the order in which candidates are tried, which can only add runs.
func (m *model) openings(s *state) (all []opening) {
	// n stays free if at most f of the view changes have an entry in Q. An entry with M digests does not prevent that,
	// because backups also accept the first version of the decision procedure.
	blank := m.count(s, func(r replica) bool { return r.get(anyQ) == 0 })
	if m.conditionB(s, m.f) && blank+m.f >= m.q-m.f {
		all = append(all, opening{kind: free})
	}
	for d := range m.batches + 1 {
		highest := s.highest.get(d) // This is the highest view for which the liars can satisfy A2.
		byA := highest > 0 && m.conditionA1(s, d, highest, m.f) && (m.candidates != fromQ || m.comesFirst(s, d, highest))
		byB := d == null && m.conditionB(s, m.f) && (m.candidates == fromP || m.comesFirst(s, null, 0))
		if byA || byB {
			all = append(all, opening{chosen, d})
		}
	}
	return all
}

// decides reports whether a correct primary can make a new view while the liars are silent.
func (m *model) decides(s *state) bool {
	return m.conditionB(s, 0) || m.count(s, func(r replica) bool {
		d, v := r.p()
		return v > 0 && m.conditionA1(s, d, v, 0) && m.conditionA2(s, d, v)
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
