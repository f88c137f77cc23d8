package model

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

var (
	classic = design{}
	early   = design{early: true, candidates: fromQ}

	small = size{replicas: 4, batches: 2}

	sizeFlag = flag.String("size", "", "search only this size in TestLargerSizes: `replicas,batches,views`")
)

// expectNoFlaw searches a design in full.
func expectNoFlaw(t *testing.T, name string, d design, z size) {
	t.Helper()
	m := newModel(d, z)
	r := m.search("")
	t.Logf("%s, size %d: %d states", name, z, len(r.parents))
	for f := range r.flaws {
		t.Errorf("%s: %s", name, m.explain(r, f))
	}
}

func TestClassicPBFTHasNoFlaw(t *testing.T) { expectNoFlaw(t, "classic", classic, small) }

// TestLargerSizes lifts the limit on views.
func TestTheEarlyCommitHasNoFlaw(t *testing.T) {
	expectNoFlaw(t, "early commit", early, size{replicas: 4, batches: 2, views: 3})
}

func TestEveryRuleIsNeeded(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*design)
		want   flaw
	}{
		{"candidates from P", func(d *design) { d.candidates = fromP }, fork},
		{"candidates from Q only in place of B", func(d *design) { d.candidates = fromPThenQ }, fork},
		{"one Prepare missing", func(d *design) { d.missing = 1 }, fork},
		{"two new views recorded for one view", func(d *design) { d.twoNewViews = true }, fork},
		{"a Prepare before its sync", func(d *design) { d.unsyncedPrepare = true }, fork},
		{"a Commit before its sync", func(d *design) { d.unsyncedCommit = true }, fork},
		{"a classic Prepare before its sync", func(d *design) { *d = design{unsyncedPrepare: true} }, undecided},
		{"a classic Commit before its sync", func(d *design) { *d = design{unsyncedCommit: true} }, fork},
	} {
		d := early
		c.change(&d)
		m := newModel(d, small)
		r := m.search(c.want)
		if _, found := r.flaws[c.want]; found {
			t.Logf("with %s, %s", c.name, m.explain(r, c.want))
		} else {
			t.Errorf("with %s, found no run in which %s", c.name, c.want)
		}
	}
}

func TestLargerSizes(t *testing.T) {
	longtest.Slow(t)
	sizes := longtest.Pick([]size{small, {4, 3, 3}, {5, 2, 2}}, []size{small, {4, 3, 4}, {5, 2, 0}, {7, 2, 2}})
	if *sizeFlag != "" {
		var z size
		_, err := fmt.Sscanf(*sizeFlag, "%d,%d,%d", &z.replicas, &z.batches, &z.views)
		if err != nil || z.replicas < 4 || z.replicas > 7 || z.batches < 1 || z.batches > 3 || z.views < 0 {
			t.Fatalf("-size is %q, want 4 to 7 replicas, 1 to 3 batches and a number of views, such as 4,2,3", *sizeFlag)
		}
		sizes = []size{z}
	}
	for _, z := range sizes {
		expectNoFlaw(t, "classic", classic, z)
		expectNoFlaw(t, "early commit", early, z)
	}
}

// A state must have the same flaws and the same successors as its representative.
func TestReducingAStateChangesNothing(t *testing.T) {
	longtest.Slow(t)
	for _, d := range []design{classic, early} {
		m := newModel(d, small)
		m.renamings = renamings(m.batches)
		after := func(s state) map[state]bool {
			all := map[state]bool{}
			m.successors(s, latest, func(next state, _ []*conduct) { all[m.reduce(next)] = true })
			return all
		}
		for _, s := range m.sample(longtest.Pick(100, 2000)) {
			if r := m.reduce(s); !slices.Equal(m.flaws(&s), m.flaws(&r)) || !maps.Equal(after(s), after(r)) {
				t.Fatalf("the state %x behaves differently from its representative %x", s, r)
			}
		}
	}
}

const sampleViews = 6

// sample returns the unreduced states of random runs. The runs commit only in their last view, since little can happen
// afterwards.
func (m *model) sample(runs int) (all []state) {
	random := rand.New(rand.NewPCG(1, 1))
	for range runs {
		s := initial
		for view := 1; view <= sampleViews; view++ {
			var next []state
			m.successors(s, view, func(t state, _ []*conduct) {
				if t.committed == 0 || view == sampleViews {
					next = append(next, t)
				}
			})
			s = next[random.IntN(len(next))]
			all = append(all, s)
		}
	}
	return all
}
