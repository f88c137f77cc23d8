package sim

import "testing"

// runWithTimers runs a calm plan whose clients have finished long before their timers are due, after edit has changed
// it. It fails the test unless timers fire in the idle cluster, and no invariant is violated.
func runWithTimers(t *testing.T, edit func(*Plan)) *world {
	t.Helper()
	p := draw(1)
	plain(p)
	p.Timeout, p.MaxTimeout, p.SyncInterval, p.Retry, p.End = 20, 80, 10, 100_000, 5_000_000
	p.Clocks, p.StateBytes, p.Timers = make([]ClockPlan, p.N), 0, TimersPlan{Longest: 3_000_000, Exact: true}
	p.Clients[0].Requests, p.Clients[0].Pause = 40, 5000
	edit(p)
	w := newWorld(p, &Options{})
	w.run()
	if w.cover["timers fired without requests"] == 0 {
		w.check.fail("L20", "no timer fired in the idle cluster")
	}
	t.Cleanup(func() {
		if len(w.check.violations) > 0 {
			t.Errorf("%v\n%s", w.check.violations, w.cover)
		}
	})
	return w
}

func (w *world) wantView(want uint64) {
	if v := w.live.highestView(); v != want {
		w.check.fail("L2", "the cluster ends in view %d, want %d", v, want)
	}
}

func TestTimersFirePromptlyInAnIdleCluster(t *testing.T) {
	t.Parallel()
	w := runWithTimers(t, func(*Plan) {})
	w.wantView(0)
	if late := w.check.history.latest; late > 5*tick {
		w.check.fail("L20", "a timer fired %s late", us(late))
	}
}

func TestAPrimaryThatIgnoresTimersIsReplaced(t *testing.T) {
	t.Parallel()
	runWithTimers(t, func(p *Plan) {
		p.Liars = []LiarPlan{{Replica: 0, Behaviours: []string{ignoresTimers}}}
	}).wantView(1)
}

func TestTimersDoNotDeposeAPrimaryWhoseClockIsBehind(t *testing.T) {
	t.Parallel()
	runWithTimers(t, func(p *Plan) {
		p.MaxDrift, p.Clocks[0].OffsetUS = 2_000_000, -1_950_000 // The offset is almost ten timeouts.
	}).wantView(0)
}

// The backlog takes more than four timeouts to fire, and is long overdue when the network returns.
func TestABacklogOfTimersAfterAnOutageDeposesNobody(t *testing.T) {
	t.Parallel()
	w := runWithTimers(t, func(p *Plan) {
		p.Timers.Burst, p.Net, p.End = 3500, NetPlan{Delay: 25_000}, 10_000_000
		p.Faults = []Fault{{Kind: Cut, At: 2_500_000, Until: 9_000_000, Nodes: []int{0, 1, 2, 3}}}
	})
	w.wantView(0)
	if got := w.cover["timers fired without requests"]; got < 13 {
		w.check.fail("I41", "3500 timers fired in only %d batches", got)
	}
}

func TestTimersFireAfterAStateTransfer(t *testing.T) {
	t.Parallel()
	w := runWithTimers(t, func(p *Plan) {
		p.HistoryKB, p.Clients[0].Requests, p.Clients[0].Group = 1, 120, 1
		p.Faults = []Fault{{Kind: Cut, Until: 1_500_000, Nodes: []int{3}}}
	})
	if w.cover["states transferred"] == 0 {
		t.Errorf("no state was transferred:\n%s", w.cover)
	}
}
