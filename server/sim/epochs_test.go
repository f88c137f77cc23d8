package sim

import (
	"testing"

	"github.com/pbft-go/pbft/internal/longtest"
)

// TestNoFaultyPrimaryIsBackWithEveryEpoch: one liar starves a client as the first primary of the first
// epoch, and another one rejoins without end. Each epoch must have another first primary.
func TestNoFaultyPrimaryIsBackWithEveryEpoch(t *testing.T) {
	t.Parallel()
	for seed := range longtest.Pick[uint64](1, 2) {
		r := Run(seed, Options{Edit: func(p *Plan) {
			plain(p)
			p.Timeout, p.MaxTimeout, p.SyncInterval, p.Retry, p.End = 50, 100, 25, 250_000, 3_000_000
			p.N, p.Clocks = 7, make([]ClockPlan, 7)
			p.Liars = []LiarPlan{
				{Replica: 0, Behaviours: []string{"B11 starves one client"}},
				{Replica: 2, Behaviours: []string{rejoinsForEver}},
			}
		}})
		if len(r.Violations) > 0 || r.Coverage["epochs entered"] == 0 {
			t.Error(r)
		}
	}
}
