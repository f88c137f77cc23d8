package sim

import (
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// Every correct replica loses a part of its history, so that some batches have only one correct copy left.
func TestHistoryIsRefilledDespiteLiars(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	refilled, lies := 0, 0
	for seed := range longtest.Pick[uint64](4, 100) {
		r := Run(seed, Options{LoseBodies: true, Edit: func(p *Plan) {
			plain(p)
			p.Durable, p.SaveBytes, p.HistoryKeep = true, 2<<10, -1
			p.Liars = []LiarPlan{{Replica: 1, Behaviours: []string{"B31 false state"}}}
			p.Faults = []Fault{{Kind: Reboot, At: p.End / 2, Until: p.End * 2 / 3, Nodes: []int{0, 2, 3}, Amount: 1}}
		}})
		if len(r.Violations) > 0 {
			t.Fatal(r)
		}
		refilled, lies = refilled+r.Coverage["batches refilled"], lies+r.Coverage["lie: B31 false history"]
	}
	if refilled == 0 || lies == 0 {
		t.Errorf("%d batches were refilled despite %d false pages, want some of each", refilled, lies)
	}
}
