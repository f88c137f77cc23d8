package sim

import (
	"cmp"
	"flag"
	"sync"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

var durableSeedsFlag = flag.Uint64("durable-seeds", 0,
	"the number of seeds that TestDurableRunsAreDeterministic runs (overrides the default)")

// TestDurableRunsAreDeterministic checks that the database's goroutines have no visible effect (I24): a seed
// gives the same result whether it runs alone or in parallel with others.
func TestDurableRunsAreDeterministic(t *testing.T) {
	longtest.Slow(t)
	edit := func(p *Plan) {
		p.Durable, p.SaveBytes, p.HistoryKeep = true, 2<<10, 4<<10
		for i := range p.N {
			if !p.lies(i) {
				p.Faults = append(p.Faults, Fault{
					Kind: Reboot, At: p.End / 2, Until: p.End * 2 / 3, Nodes: []int{i}, Amount: 2, InSave: i%2 == 0,
				})
			}
		}
	}
	// Power fails during a save in about one seed in five. Any change to the replica can alter which seeds those
	// are, so search for one.
	first := uint64(27)
	for first < 60 && Run(first, Options{Edit: edit}).Coverage["power failed: during a save"] == 0 {
		first++
	}
	seeds := cmp.Or(*durableSeedsFlag, longtest.Pick[uint64](2, 12))
	reports := [2][]*Report{make([]*Report, seeds), make([]*Report, seeds)}
	var wg sync.WaitGroup
	for seed := range seeds {
		reports[0][seed] = Run(first+seed, Options{Edit: edit})
	}
	for seed := range seeds {
		wg.Go(func() { reports[1][seed] = Run(first+seed, Options{Edit: edit}) })
	}
	wg.Wait()
	saves := 0
	for seed := range seeds {
		a, b := reports[0][seed], reports[1][seed]
		if a.String() != b.String() || a.Coverage.String() != b.Coverage.String() {
			t.Errorf("two runs differ:\n%s\n%s\n%s\n%s", a, b, a.Coverage, b.Coverage)
		}
		if len(a.Violations) > 0 {
			t.Error(a)
		}
		saves += a.Coverage["power failed: during a save"]
	}
	if saves == 0 {
		t.Error("power never failed during a save")
	}
}

// TestDamagedHistoryIsRefilled checks that replicas recover lost batch bodies, despite restarts and liars.
func TestDamagedHistoryIsRefilled(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	refilled := 0
	for seed := range uint64(8) {
		if sampleIsComplete(refilled > 0) {
			break
		}
		r := Run(seed, Options{LoseBodies: true, Edit: func(p *Plan) {
			p.Durable, p.SaveBytes, p.HistoryKeep = true, 2<<10, -1
			for i := range p.N {
				if !p.lies(i) {
					p.Faults = append(p.Faults, Fault{Kind: Reboot, At: p.End / 2, Until: p.End * 2 / 3, Nodes: []int{i}, Amount: 1})
				}
			}
		}})
		if len(r.Violations) > 0 {
			t.Error(r)
		}
		refilled += r.Coverage["batches refilled"]
	}
	if refilled == 0 {
		t.Error("no lost batch was recovered")
	}
}

// TestASaveOfFetchedPiecesLeavesTheStateOnDisk runs a seed in which a save of fetched pieces begins before
// the save of a newer state, and ends after it.
func TestASaveOfFetchedPiecesLeavesTheStateOnDisk(t *testing.T) { judge(t, Run(25188, Options{})) }

// TestAnIdleClusterRemembersWhoVoted makes the first votes of a slow replica arrive after the last sync for
// their batch. Then power fails everywhere, and the slow replica comes back without its disk. It must not be
// taken for a new replica.
func TestAnIdleClusterRemembersWhoVoted(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	p := draw(1)
	plain(p)
	quick(p, 1)
	p.Durable, p.Fresh, p.End = true, true, 2_000_000
	p.Clients[0].Pause = 20_000
	p.Faults = []Fault{
		{Kind: Lag, Nodes: []int{3}, Amount: 20_000, Until: 900_000},
		{Kind: Crash, Nodes: []int{3}, At: 1_000_000, Until: 1_200_000},
		{Kind: Reboot, Nodes: []int{0, 1, 2}, At: 1_000_000, Until: 1_100_000},
	}
	w := newWorld(p, &Options{})
	w.run()
	if len(w.check.violations) > 0 {
		t.Error(w.check.violations)
	}
	if w.cover["replicas rejoined"] != 1 {
		t.Errorf("the replica did not rejoin:\n%s", w.cover)
	}
}
