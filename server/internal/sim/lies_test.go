package sim

import (
	"slices"
	"strings"
	"testing"
)

// lieTest names a behaviour, and the Coverage counts that it must make non-zero.
type lieTest struct {
	name   string
	counts []string
}

// planLiars sets up n replicas without faults. f consecutive replicas lie, starting at first.
func planLiars(p *Plan, n, first int, name string) {
	p.N, p.Liars, p.Faults, p.Losses = n, nil, nil, LossesPlan{}
	p.Clocks = append(slices.Clone(p.Clocks), make([]ClockPlan, n)...)[:n]
	for i := range p.F() {
		p.Liars = append(p.Liars, LiarPlan{Replica: first + i, Behaviours: []string{name}})
	}
}

// missing returns the counts that a lie is expected to cause and that are still zero.
func (lie lieTest) missing(total Coverage) []string {
	return slices.DeleteFunc(slices.Clone(lie.counts), func(what string) bool { return total[what] > 0 })
}

// A liarRun is one run of a behaviour, in a cluster of n replicas.
type liarRun struct {
	n    int
	seed uint64
}

// bestRuns names a run that has all the expected effects, for each behaviour that would otherwise need many slow
// runs. This only saves time: if a change to the replica alters what the seed does, the remaining runs are tried.
var bestRuns = map[string]liarRun{
	"B31 false state":                       {4, 81},
	"B31 state that never ends":             {4, 9},
	"B34 data lost, claims to be new":       {4, 61},
	"B43 colluding primaries fill replicas": {7, 48},
}

// runs returns the runs of a behaviour: each seed with 4 and with 7 replicas, the best run first.
func (lie lieTest) runs(seeds int) (runs []liarRun) {
	for _, n := range []int{4, 7} {
		for seed := range uint64(seeds) {
			runs = append(runs, liarRun{n, seed})
		}
	}
	if best, ok := bestRuns[lie.name]; ok {
		runs = slices.Insert(slices.DeleteFunc(runs, func(r liarRun) bool { return r == best }), 0, best)
	}
	return runs
}

// runLies runs each behaviour with f liars, in plans that edit sets up. The liars must violate no invariant,
// and have the expected effects. By default, the sweep ends as soon as a behaviour has had all its effects,
// which usually takes a single run.
func runLies(t *testing.T, lies []lieTest, seeds int, edit func(p *Plan, n int, name string)) {
	t.Parallel()
	for _, lie := range lies {
		t.Run(strings.ReplaceAll(lie.name, " ", "_"), func(t *testing.T) {
			t.Parallel()
			total := Coverage{}
			for _, run := range lie.runs(seeds) {
				o := options()
				o.Edit = func(p *Plan) { edit(p, run.n, lie.name) }
				r := Run(run.seed, o)
				if len(r.Violations) > 0 {
					t.Errorf("%d replicas: %s", run.n, r)
				}
				total.Add(r.Coverage)
				if sampleIsComplete(len(lie.missing(total)) == 0) {
					break
				}
			}
			for _, what := range lie.missing(total) {
				t.Errorf("the coverage count of %q is zero", what)
			}
			t.Logf("\n%s", total)
		})
	}
}
