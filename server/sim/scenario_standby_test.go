package sim

import (
	"flag"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

var standbySeedsFlag = flag.Uint64("standby-seeds", 6,
	"the maximum number of seeds that TestStandbysUnderFaultsAndLiars runs")

// quick speeds up a plan so that several small batches fit into one tick.
func quick(p *Plan, requests int) {
	p.Net.Delay, p.Net.Jitter, p.Disk, p.Exec, p.LoopDelay = 200, 100, 100, 50, 0
	p.Clients[0] = ClientPlan{Mode: ModeStream, Window: 1, Group: 1, Requests: requests, Pause: 200}
}

// hastenFaults moves the faults towards the start of the run, so that they hit before fast clients have finished.
func hastenFaults(p *Plan) {
	for i := range p.Faults {
		if f := &p.Faults[i]; f.Kind != OldBackup {
			f.At /= 10
		}
	}
}

// TestStandbysUnderFaultsAndLiars speeds up random plans, because few of them are fast enough to use standbys.
func TestStandbysUnderFaultsAndLiars(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	total := Coverage{}
	for seed := range *standbySeedsFlag {
		if sampleIsComplete(total["iterations with standbys"] >= 100) {
			break
		}
		r := Run(seed, Options{Edit: func(p *Plan) {
			quick(p, 200)
			p.Clients[0].Window, p.Clients[0].Pause = 32, 2000
			hastenFaults(p)
		}})
		judge(t, r)
		total.Add(r.Coverage)
	}
	if total["iterations with standbys"] < 100 {
		t.Errorf("fewer than 100 iterations had standbys:\n%s", total)
	}
}

// TestAStandbyTakesOverFromAReplicaOfTheQuorum stops or slows a replica of the quorum. The cluster must keep
// most of its throughput.
func TestAStandbyTakesOverFromAReplicaOfTheQuorum(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	run := func(faults ...Fault) (answered, deferring int) {
		p := draw(1)
		plain(p)
		quick(p, 1000)
		p.Application, p.Interval, p.Window, p.End, p.Faults = "log", 64, 256, 1_000_000, faults
		w := newWorld(p, &Options{})
		w.run()
		if len(w.check.violations) > 0 {
			t.Error(w.check.violations)
		}
		return w.live.inTime, w.cover["iterations with standbys"]
	}
	healthy, deferring := run()
	if deferring < healthy {
		t.Errorf("there were %d requests but only %d iterations with standbys, want at least as many", healthy, deferring)
	}
	for _, f := range []Fault{
		{Kind: Stop, Nodes: []int{1}},
		{Kind: Lag, Nodes: []int{2}, Amount: 3000, Until: 1_000_000},
	} {
		if answered, _ := run(f); answered < healthy*3/4 {
			t.Errorf("%s: %d requests were answered in a second, want at least 3/4 of the %d without the fault",
				&f, answered, healthy)
		}
	}
}
