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
	twoSyncs = design{}
	oneSync  = design{earlyPrepare: true, abstain: true, uncontradicted: true, firstWindow: true, bodyFirst: true}

	small = size{replicas: 4, batches: 2}

	sizeFlag = flag.String("size", "", "search only this size in TestLargerSizes: `replicas,batches,views`")
)

// expect searches a design in full, and fails unless it has exactly the given flaws.
func expect(t *testing.T, name string, d design, z size, want ...flaw) {
	t.Helper()
	m := newModel(d, z)
	r := m.search("")
	t.Logf("%s, size %d: %d states", name, z, len(r.parents))
	for _, f := range []flaw{fork, undecided, bodiless, invented} {
		switch _, found := r.flaws[f]; {
		case found && !slices.Contains(want, f):
			t.Errorf("%s: %s", name, m.explain(r, f))
		case found:
			t.Log(m.explain(r, f))
		case slices.Contains(want, f):
			t.Errorf("%s: found no run in which %s", name, f)
		}
	}
}

func TestTwoSyncsHaveNoFlaw(t *testing.T) { expect(t, "two syncs", twoSyncs, small) }

func TestOneSyncAgreesButCommitsInventedBatches(t *testing.T) {
	expect(t, "one sync", oneSync, small, invented)
}

func TestEveryRuleIsNeeded(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*design)
		want   flaw
	}{
		{"rule 1", func(d *design) { d.abstain = false }, undecided},
		{"rule 2", func(d *design) { d.uncontradicted = false }, undecided},
		{"rule 3", func(d *design) { d.firstWindow = false }, undecided},
		{"the body before Q", func(d *design) { d.bodyFirst = false }, bodiless},
		{"the first of two syncs", func(d *design) { *d = design{earlyPrepare: true} }, undecided},
		{"the second of two syncs", func(d *design) { *d = design{earlyCommit: true} }, fork},
	} {
		d := oneSync
		c.change(&d)
		m := newModel(d, small)
		r := m.search(c.want)
		if _, found := r.flaws[c.want]; found {
			t.Logf("without %s, %s", c.name, m.explain(r, c.want))
		} else {
			t.Errorf("without %s, found no run in which %s", c.name, c.want)
		}
	}
}

func TestLargerSizes(t *testing.T) {
	longtest.Slow(t)
	sizes := longtest.Pick([]size{{4, 3, 3}, {5, 2, 2}}, []size{{4, 3, 0}, {5, 2, 0}, {7, 2, 2}})
	if *sizeFlag != "" {
		var z size
		_, err := fmt.Sscanf(*sizeFlag, "%d,%d,%d", &z.replicas, &z.batches, &z.views)
		if err != nil || z.replicas < 4 || z.replicas > 7 || z.batches < 1 || z.batches > 4 || z.views < 0 {
			t.Fatalf("-size is %q, want 4 to 7 replicas, 1 to 4 batches and a number of views, such as 4,2,3", *sizeFlag)
		}
		sizes = []size{z}
	}
	for _, z := range sizes {
		expect(t, "two syncs", twoSyncs, z)
		expect(t, "one sync", oneSync, z, invented)
	}
}

// A state must have the same flaws and the same successors as its representative.
func TestReducingAStateChangesNothing(t *testing.T) {
	longtest.Slow(t)
	for _, d := range []design{twoSyncs, oneSync} {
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
