// Package model checks the votes and the view change by an exhaustive search, both as they are and as they would be if
// one of their rules were weakened. testing.md describes the model and its results.
//
// The model follows one sequence number, n. conduct_test.go finds everything that one replica can do in a view,
// decide_test.go finds the ways in which a view can begin, and search_test.go combines the two, view after view.
// The number of states is finite, because the search merges those that differ only in the names of replicas and
// batches, or in view numbers that no decision can tell apart. Recording and entering a new view are one step, except
// where the model lets a replica record two new-view messages for one view.
//
// By default the search models four replicas, and prints a shortest run for each flaw. The flag -size sets the numbers
// of replicas, batches and views, where 0 views means no limit:
//
//	go test -v ./server/internal/consensus/model
//	go test -v ./server/internal/consensus/model -run Larger -size 4,3,4
package model

import (
	"cmp"
	"math/bits"
	"slices"
)

// A digest names a batch. The digests above null are interchangeable.
type digest uint8

const null digest = 0

func (d digest) String() string {
	if d == null {
		return "null"
	}
	return string(rune('a' + d - 1))
}

// A set is a set of digests.
type set uint16

func only(d digest) set         { return 1 << d }
func (s set) has(d digest) bool { return s&only(d) != 0 }
func (s set) first() digest     { return digest(bits.TrailingZeros16(uint16(s))) }

// A replica is what a correct replica's view change says about n, in fields of four bits. Field d holds the view of
// digest d in Q. Views start at 1, so that 0 means that there is no entry.
type replica uint64

const (
	// With the early commit, last is the digest with the highest view in Q, and outranks is the set of digests that no
	// correct replica has accepted in that view or later. That leaves room for three batches.
	last     = 10
	outranks = 11

	anyQ    = 12 // anyQ is 1 if Q has an entry.
	pView   = 13 // pView and pDigest are the fields of the entry in P.
	pDigest = 14
)

func (r replica) get(field digest) int { return int(r >> (4 * field) & 15) }

func (r replica) with(field digest, v int) replica {
	return r&^(15<<(4*field)) | replica(v)<<(4*field)
}

func (r replica) p() (d digest, view int) { return digest(r.get(pDigest)), r.get(pView) }

const (
	maxCorrect = 5
	// latest is above every view of a reduced state.
	latest = 2*maxCorrect + 2
)

// A state describes the cluster between two views. Everything in it is durable, because a view change waits for all
// earlier records. The liars need no state, since they may say anything at any time.
type state struct {
	replicas  [maxCorrect]replica
	highest   replica // highest holds the highest view of each digest in any correct replica's Q.
	stored    set     // stored holds the batches whose body is on a correct replica's disk.
	checked   set     // checked holds the batches that a correct replica has admitted as a proposal.
	committed set
}

// reduce returns the representative of all states that differ from s only in the names of the replicas and digests, or
// in ways that renumber removes.
func (m *model) reduce(s state) state {
	s = m.renumber(s)
	var best state
	for i, names := range m.renamings {
		t := m.rename(&s, names)
		slices.Sort(t.replicas[:m.correct])
		order := cmp.Or(slices.Compare(t.replicas[:], best.replicas[:]), cmp.Compare(t.highest, best.highest))
		if i == 0 || order < 0 || order == 0 && t.sets() < best.sets() {
			best = t
		}
	}
	return best
}

func (s *state) sets() uint64 {
	return uint64(s.stored)<<32 | uint64(s.checked)<<16 | uint64(s.committed)
}

// renumber makes the number of states finite, however many views pass, by keeping only what the decision procedure can
// ever observe. It relies on two facts: the views in Q never fall, and later entries of P are above all present views.
//
//   - The views in P matter only by their order, and become 2, 4, 6 and so on.
//   - If the liars help, A2 depends only on a digest's highest view in any Q. That view matters only through the
//     entries of P that contradict it in A1, so it becomes the lowest view for which these are the same.
//   - If the liars are silent, A2 is applied only to the entries of P. So each Q keeps just the entries of P that it
//     supports. Once an entry has f+1 supporters, it no longer matters who they are, and every Q gets it.
func (m *model) renumber(s state) state {
	t := s
	var used uint
	for i, r := range s.replicas[:m.correct] {
		used |= 1 << r.get(pView)
		for d := range m.batches + 1 {
			t.replicas[i] = t.replicas[i].with(d, 0)
		}
	}
	rank := func(v int) int { return 2 + 2*bits.OnesCount(used&^1&(1<<v-1)) }
	for d := range m.batches + 1 {
		if v := s.highest.get(d); v > 0 {
			t.highest = t.highest.with(d, rank(v)-1)
		}
	}
	for i, r := range s.replicas[:m.correct] {
		d, v := r.p()
		if v == 0 {
			continue
		}
		t.replicas[i] = t.replicas[i].with(pView, rank(v))
		t.highest = t.highest.with(d, max(t.highest.get(d), rank(v)))
		supported := m.conditionA2(&s, d, v)
		for k, other := range t.replicas[:m.correct] {
			if supported || s.replicas[k].get(d) >= v {
				t.replicas[k] = other.with(d, max(other.get(d), rank(v)))
			}
		}
	}
	return t
}

// rename replaces each digest d with names[d].
func (m *model) rename(s *state, names []digest) (t state) {
	for i, r := range s.replicas[:m.correct] {
		renamed := r.with(pDigest, int(names[r.get(pDigest)]))
		lower := 0
		for d, name := range names {
			renamed = renamed.with(name, r.get(digest(d)))
			lower |= r.get(outranks) >> d & 1 << name
		}
		if m.early {
			renamed = renamed.with(last, int(names[r.get(last)])).with(outranks, lower)
		}
		t.replicas[i] = renamed
	}
	for d, name := range names {
		t.highest = t.highest.with(name, s.highest.get(digest(d)))
		t.stored |= s.stored >> d & 1 << name
		t.checked |= s.checked >> d & 1 << name
		t.committed |= s.committed >> d & 1 << name
	}
	return t
}

// renamings returns the permutations of the digests up to last that leave null in place.
func renamings(last digest) (all [][]digest) {
	if last == null {
		return [][]digest{{null}}
	}
	for _, names := range renamings(last - 1) {
		for i := range names {
			all = append(all, slices.Insert(slices.Clone(names), i+1, last))
		}
	}
	return all
}
