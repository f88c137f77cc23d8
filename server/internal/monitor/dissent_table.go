package monitor

import "github.com/pbft-go/pbft/internal/protocol/quorum"

// slots is the number of statements that a table remembers for each replica. Older ones are no longer compared.
const slots = 256

// A table holds the replicas' recent answers to questions. Each replica has its own row, so a faulty one can displace
// only its own answers.
type table[Q, A comparable] [][]entry[Q, A]

type entry[Q, A comparable] struct {
	question Q
	answer   A
	used     bool
	agreed   bool // agreed is set once enough replicas have given this answer.
	blamed   bool // blamed is set once the answer has been reported, so that it counts only once.
}

// find returns a replica's entry for a question, or nil. The same question must always have the same slot.
func (t *table[Q, A]) find(replica int, slot uint64, q Q) *entry[Q, A] {
	if replica < len(*t) {
		if e := &(*t)[replica][slot%slots]; e.used && e.question == q {
			return e
		}
	}
	return nil
}

// row returns a replica's entries, including the unused ones.
func (t *table[Q, A]) row(replica int) []entry[Q, A] {
	for len(*t) <= replica {
		*t = append(*t, make([]entry[Q, A], slots))
	}
	return (*t)[replica]
}

// put records a replica's first answer to a question, and returns the entry that holds it.
func (t *table[Q, A]) put(replica int, slot uint64, q Q, a A) *entry[Q, A] {
	e := &t.row(replica)[slot%slots]
	if !e.used || e.question != q {
		*e = entry[Q, A]{question: q, answer: a, used: true}
	}
	return e
}

// compare returns the replicas that have given an answer, those that have given another, and whether another is agreed.
func (t *table[Q, A]) compare(slot uint64, q Q, a A) (equal, others quorum.Set, refuted bool) {
	for i := range *t {
		switch e := t.find(i, slot, q); {
		case e == nil:
		case e.answer == a:
			equal = equal.With(i)
		default:
			others = others.With(i)
			refuted = refuted || e.agreed
		}
	}
	return equal, others, refuted
}

// vote records an answer to a question on which all correct replicas agree. It returns the replicas that have now
// turned out to be wrong. enough reports whether a set of replicas is sure to include a correct one.
func (t *table[Q, A]) vote(replica int, slot uint64, q Q, a A, enough func(quorum.Set) bool) (wrong quorum.Set) {
	e := t.put(replica, slot, q, a)
	switch equal, others, refuted := t.compare(slot, q, a); {
	case refuted || e.answer != a:
		wrong = wrong.With(replica)
	case enough(equal):
		e.agreed = true
		wrong = others
	}
	return t.blame(wrong, slot, q)
}

// blame marks some replicas' answers as wrong, and returns the replicas for which that is new.
func (t *table[Q, A]) blame(wrong quorum.Set, slot uint64, q Q) quorum.Set {
	for i := range wrong.All() {
		if !t.find(i, slot, q).blame() {
			wrong = wrong.Without(i)
		}
	}
	return wrong
}

// blame reports whether this is the first time that the entry is found to be wrong.
func (e *entry[Q, A]) blame() bool {
	first := !e.blamed
	e.blamed = true
	return first
}
