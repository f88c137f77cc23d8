package sim

import (
	"flag"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

var (
	earlyFirstFlag = flag.Uint64("early-first", 0, "the first seed of TestEarlyCommitsUnderFaultsAndLiars")
	earlySeedsFlag = flag.Uint64("early-seeds", 4, "the number of seeds of TestEarlyCommitsUnderFaultsAndLiars")
)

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

// Random plans are sped up here, so that faults hit while the Commits of answered batches are being held back.
func TestEarlyCommitsUnderFaultsAndLiars(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	total := Coverage{}
	for i := range *earlySeedsFlag {
		r := Run(*earlyFirstFlag+i, Options{Edit: func(p *Plan) {
			quick(p, 200)
			p.latestRules, p.Clients[0].Window, p.Clients[0].Pause = true, 32, 2000
			hastenFaults(p)
		}})
		judge(t, r)
		total.Add(r.Coverage)
	}
	if total["batches executed before a quorum was prepared"] == 0 {
		t.Errorf("no batch was committed early:\n%s", total)
	}
}

// acceptedOnly returns a cluster in which, after a second, only the primary and the liar 3 receive the votes of view 0.
// They answer a write that replicas 1 and 2 have accepted, but cannot prepare.
func acceptedOnly(edit func(*Plan)) *world {
	w := withDefaults(4, 25*millisecond, func(p *Plan) {
		p.Application, p.Liars, p.Clients = "kv", []LiarPlan{{Replica: 3}}, []ClientPlan{steady(ModeStream)}
		edit(p)
	})
	w.net.drop = func(_, to int, m message.Message) bool {
		switch m.(type) {
		case *message.Prepare, *message.Commit, *message.Committed:
			return w.now >= oneSecond && (to == 1 || to == 2) && w.hosts[to].core.View() == 0
		}
		return false
	}
	return w
}

func onDisks(p *Plan) { p.Durable, p.SegmentBytes, p.SaveBytes, p.HistoryKeep = true, 1<<20, 1<<20, -1 }

func TestAReadSeesAWriteThatWasOnlyAccepted(t *testing.T) {
	t.Parallel()
	acceptedOnly(func(*Plan) {}).runUntil(t, 3*oneSecond)
}

func TestAClassicReplicaProtectsTheEarlyCommitsOfOthers(t *testing.T) {
	t.Parallel()
	acceptedOnly(func(p *Plan) { p.classic = 1<<1 | 1<<2 }).runUntil(t, 3*oneSecond)
}

func TestAReadAfterARestartSeesAWriteThatWasOnlyAccepted(t *testing.T) {
	t.Parallel()
	w := acceptedOnly(func(p *Plan) {
		onDisks(p)
		p.Timeout = 3000 // A new view would raise the floor, so the stuck write must not depose the primary.
		p.End = 4 * oneSecond
		p.Faults = []Fault{{Kind: Reboot, Nodes: []int{1, 2}, At: 2500 * millisecond, Until: 2600 * millisecond}}
	})
	votes := w.net.drop
	w.net.drop = func(from, to int, m message.Message) bool {
		_, proposal := m.(*message.PrePrepare) // Another proposal would raise the floor anyway.
		return votes(from, to, m) || proposal && w.now > 2400*millisecond
	}
	w.runUntil(t, 3900*millisecond)
}

func TestANewViewKeepsABatchThatWasOnlyAccepted(t *testing.T) {
	t.Parallel()
	w := acceptedOnly(func(*Plan) {})
	w.hosts[3].liar.behaviours = []Behaviour{&rewriter{what: "B20", change: forget}}
	w.at(2*oneSecond, func() { w.net.changeCuts(+1, func(from, to int) bool { return from == 0 || to == 0 }) })
	w.runUntil(t, 12*oneSecond)
	if w.live.highestView() == 0 {
		t.Error("the view did not change")
	}
}
