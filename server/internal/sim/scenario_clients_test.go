package sim

import (
	"flag"
	"testing"
)

var clientSeedsFlag = flag.Uint64("client-seeds", 4,
	"the maximum number of seeds that TestManyClientsUnderFaultsAndLiars runs")

// TestManyClientsUnderFaultsAndLiars covers the primary's rule of keeping a pipeline slot free. That rule
// applies only to 16 or more clients, while random plans have at most four. The clients finish one after
// another, so the primary waits for some that never come back.
func TestManyClientsUnderFaultsAndLiars(t *testing.T) {
	t.Parallel()
	total := Coverage{}
	for seed := range *clientSeedsFlag {
		if sampleIsComplete(total["proposals of 16 groups or more"] >= 10) {
			break
		}
		r := Run(seed, Options{Edit: func(p *Plan) {
			p.Depth, p.Limits.MaxBatch = max(p.Depth, 2), 64
			p.Pipeline = max(p.Pipeline, p.Depth)
			p.Clients = nil
			for i := range 32 {
				p.Clients = append(p.Clients, ClientPlan{Mode: ModeStream, Window: 1, Group: 1, Requests: 2 + i/2, Pause: 200})
			}
			hastenFaults(p)
		}})
		judge(t, r)
		total.Add(r.Coverage)
	}
	if total["proposals of 16 groups or more"] < 10 {
		t.Errorf("fewer than 10 proposals had 16 or more groups:\n%s", total)
	}
}
