package sim

import (
	"slices"
	"strings"
	"testing"
)

// lieTest is a behaviour with counts of Coverage that must not be 0.
type lieTest struct {
	name   string
	counts []string
}

// planLiars makes a plan of n replicas without faults, of which f lie, from a replica on.
func planLiars(p *Plan, n, first int, name string) {
	p.N, p.Liars, p.Faults, p.Losses = n, nil, nil, LossesPlan{}
	p.Clocks = append(slices.Clone(p.Clocks), make([]ClockPlan, n)...)[:n]
	for i := range p.F() {
		p.Liars = append(p.Liars, LiarPlan{Replica: first + i, Behaviours: []string{name}})
	}
}

// runLies runs each behaviour with f liars, in clusters of 4 and 7 replicas whose plans edit
// makes. They must break no invariant, and have the expected effects.
func runLies(t *testing.T, lies []lieTest, seeds int, edit func(p *Plan, n int, name string)) {
	for _, lie := range lies {
		t.Run(strings.ReplaceAll(lie.name, " ", "_"), func(t *testing.T) {
			t.Parallel()
			total, seeds := Coverage{}, seeds
			if testing.Short() {
				seeds = 1 // too few to see every effect
			}
			for seed := range uint64(seeds) {
				for _, n := range []int{4, 7} {
					o := options()
					o.Edit = func(p *Plan) { edit(p, n, lie.name) }
					r := Run(seed, o)
					if len(r.Violations) > 0 {
						t.Errorf("%d replicas: %s", n, r)
					}
					total.Add(r.Coverage)
				}
			}
			for _, what := range lie.counts {
				if total[what] == 0 && !testing.Short() {
					t.Errorf("nothing was counted as %q", what)
				}
			}
			t.Logf("\n%s", total)
		})
	}
}
