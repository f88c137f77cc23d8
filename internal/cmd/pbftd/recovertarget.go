package pbftd

import (
	"cmp"
	"slices"

	"github.com/pbft-go/pbft/internal/replica/offline"
)

// A target is a state on which the members could agree by voting again.
type target struct {
	last      uint64    // last is its last batch.
	holders   []*ballot // holders have its batches, and have committed no later one.
	agreed    []*ballot // agreed lists the holders that have already voted for it.
	objectors []int     // objectors lists the replicas whose claims it does not satisfy.
	misled    []int     // misled lists those whose unsatisfied claims merely repeat a borrowed copy.
}

// targets returns the states that some member could seal from its own data, best first. The order depends only on the
// votes, so all hosts give the same advice.
func (s *survey) targets() (all []*target) {
	logs := map[*ballot]*offline.Tail{}
	var ends []uint64
	for _, b := range s.latest {
		logs[b] = b.available()
		for _, n := range []uint64{b.committed(), b.reach.executed, logs[b].Last()} {
			addOnce(&ends, n)
		}
	}

	for _, last := range ends {
		var seen []*ballot
		for _, model := range s.latest {
			if model.reach.origin == ownData && !slices.Contains(seen, model) && logs[model].CanEndAt(last) {
				t := s.target(logs, model, last)
				all = append(all, t)
				seen = append(seen, t.agreed...)
			}
		}
	}

	slices.SortStableFunc(all, func(a, b *target) int {
		return cmp.Or(
			cmp.Compare(len(a.objectors), len(b.objectors)),
			cmp.Compare(len(ownersOf(b.holders)), len(ownersOf(a.holders))),
			cmp.Compare(len(b.agreed), len(a.agreed)),
			cmp.Compare(b.last, a.last),
		)
	})
	return all
}

// target returns the state that has the batches of model up to last. logs holds what is available to each voter.
func (s *survey) target(logs map[*ballot]*offline.Tail, model *ballot, last uint64) *target {
	t := &target{last: last}
	want := logs[model].UpTo(last)

	// The holders must agree with each other too, or a model that lists no digests would unite rival logs.
	for _, b := range s.latest {
		log := logs[b].UpTo(last)
		differs := func(other *ballot) bool { return !log.Agrees(logs[other].UpTo(last)) }
		if logs[b].CanEndAt(last) && log.Agrees(want) && !slices.ContainsFunc(t.holders, differs) {
			t.holders = append(t.holders, b)
		}
	}

	// Whoever has reached another state from these batches would only do so again.
	for _, b := range t.holders {
		same := votersOf(t.holders, b)
		rank := cmp.Or(cmp.Compare(len(ownersOf(same)), len(ownersOf(t.agreed))), cmp.Compare(len(same), len(t.agreed)))
		if b.reach.executed == last && rank > 0 {
			t.agreed = same
		}
	}
	t.agreed = slices.DeleteFunc(t.agreed, func(b *ballot) bool { return b.reach.executed != last })
	t.holders = slices.DeleteFunc(t.holders, func(b *ballot) bool {
		return b.reach.executed == last && !slices.Contains(t.agreed, b)
	})

	var accounts []*offline.Tail
	for _, b := range t.holders {
		accounts = append(accounts, logs[b].UpTo(last))
	}
	for _, c := range s.claims {
		switch {
		case s.objection(c, accounts) == "":
		case c.borrowed:
			addOnce(&t.misled, c.replica)
		default:
			addOnce(&t.objectors, c.replica)
		}
	}
	slices.Sort(t.objectors)
	slices.Sort(t.misled)
	return t
}

// firstTarget returns the first target that satisfies ok, or nil.
func firstTarget(targets []*target, ok func(*target) bool) *target {
	if i := slices.IndexFunc(targets, ok); i >= 0 {
		return targets[i]
	}
	return nil
}

// pending returns the holders that have yet to vote for the target.
func (t *target) pending() []*ballot {
	return slices.DeleteFunc(slices.Clone(t.holders), func(b *ballot) bool { return slices.Contains(t.agreed, b) })
}
