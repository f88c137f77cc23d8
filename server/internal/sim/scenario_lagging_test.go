package sim

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// TestALaggingReplicaCatchesUpInOneTransfer disconnects a replica until it needs a state transfer, and
// reconnects it under load. New checkpoints appear faster than a query crosses the network.
func TestALaggingReplicaCatchesUpInOneTransfer(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	p := planLagging()
	if !longtest.Enabled() { // The load need only last until the replicas are compared.
		p.Clients[0].Requests, p.End = 4600, 9_200_000
	}
	w := newWorld(p, &Options{})
	var own, others uint64
	w.at(9_000_000, func() {
		own, others = w.hosts[3].core.Info().LastExecuted, w.hosts[0].core.Info().LastExecuted
	})
	w.run()
	if len(w.check.violations) > 0 {
		t.Error(w.check.violations)
	}
	if w.cover["states transferred"] != 1 || own+p.Window < others {
		t.Errorf("5 s after reconnecting, the replica had executed %d of %d batches; it transferred %d states, want 1\n%s",
			own, others, w.cover["states transferred"], w.cover)
	}
}

// TestALaggingReplicaTakesNothingWrong corrupts a value in the first bucket that a lagging replica receives.
// The replica must not install the wrong value, and must blame only its sender.
func TestALaggingReplicaTakesNothingWrong(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	p := planLagging()
	p.Clients[0].Requests, p.End = 3500, 7_000_000
	// The test itself plays the liar, so it also judges who is blamed.
	w, changed, sender := newWorld(p, &Options{Ignore: []string{"refuses a part", "for false state"}}), 0, 0
	w.net.drop = func(from, _ int, m message.Message) bool {
		if x, ok := m.(*message.Piece); ok && x.Component == message.Application && len(x.Data) > 0 && changed == 0 {
			x.Data = slices.Clone(x.Data)
			x.Data[len(x.Data)-1] ^= 0x40
			changed, sender = changed+1, from
		}
		return false
	}
	w.run()
	if len(w.check.violations) > 0 {
		t.Error(w.check.violations)
	}
	for i, h := range w.hosts {
		if blamed := h.blamedBy != 0; blamed != (i == sender) {
			t.Errorf("replica %d sent the corrupt bucket, but replica %d has %d accusers", sender, i, h.blamedBy.Len())
		}
	}
	if w.cover["states transferred"] == 0 || changed == 0 {
		t.Errorf("%d buckets were corrupted; want 1, and a completed state transfer\n%s", changed, w.cover)
	}
}

// planLagging returns a plan in which one replica falls so far behind that it needs a state transfer.
func planLagging() *Plan {
	p := draw(1)
	plain(p)
	p.Interval, p.Window, p.Pipeline, p.Depth = 1, 64, 48, 48
	p.Timeout, p.MaxTimeout, p.SyncInterval, p.RetryFirst, p.Retry = 100, 800, 50, 10, 2_000_000
	p.Net, p.Disk, p.LoopDelay, p.Exec = NetPlan{Delay: 20_000, FIFO: true}, 1000, 100, 100
	p.HistoryKB, p.StatusBudget, p.ClientWindow = 400, 1<<20, 128
	p.Clients[0].Requests, p.Clients[0].Window, p.Clients[0].Group, p.Clients[0].Pause = 6000, 64, 1, 2000
	p.End = 12_000_000
	p.Faults = []Fault{{Kind: Cut, Nodes: []int{3}, At: 1_000_000, Until: 4_000_000}}
	return p
}
