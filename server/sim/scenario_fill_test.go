package sim

import (
	"fmt"
	"testing"
)

// fillingWorld returns a world of n replicas of which the first f lie as filling does, all
// with the same victims. Messages of the victims are late, so that new views are made without
// their view changes where that is possible.
func fillingWorld(n int, far bool, victims ...int) *world {
	p := draw(1)
	plain(p)
	p.N, p.Clocks = n, make([]ClockPlan, n)
	p.Timeout, p.MaxTimeout, p.SyncInterval, p.Retry = 50, 400, 25, 250_000
	p.End = 3_000_000
	p.Clients[0].Requests, p.Clients[0].Window = 60, 6
	for i := range p.F() {
		p.Liars = append(p.Liars, LiarPlan{Replica: i})
	}
	w := newWorld(p, &Options{})
	w.liars.viewChangesForced = true // do not force any
	for _, l := range w.liars.Liars {
		l.behaviours = []Behaviour{&filling{far: far, mute: !far, victims: victims}}
	}
	for _, v := range victims {
		w.net.lag[v] = 20_000
	}
	return w
}

// TestFilledReplicasStopNoCorrectPrimary has two liars of seven lead the first two views, and
// leave some of the others without room for a fresh batch at any number of the window. The
// first correct primary must order requests all the same.
func TestFilledReplicasStopNoCorrectPrimary(t *testing.T) {
	t.Parallel()
	for k := range 6 {
		victims := []int{6, 5, 4, 3, 2}[:k]
		t.Run(fmt.Sprint("victims=", victims), func(t *testing.T) {
			t.Parallel()
			w := fillingWorld(7, false, victims...)
			w.run()
			if v := w.live.highestView(); v != 2 {
				w.check.fail("L2", "the cluster ends in view %d, want 2, which has the first correct primary", v)
			}
			if len(w.check.violations) > 0 {
				t.Errorf("%v\n%s", w.check.violations, w.cover)
			}
		})
	}
}

// TestNobodyAwaitsWhatAnotherViewProposed: a liar gives one replica a batch at the end of the
// window, and joins replicas that suspect a primary. The victim must not suspect all later
// primaries of an idle cluster.
func TestNobodyAwaitsWhatAnotherViewProposed(t *testing.T) {
	t.Parallel()
	w := fillingWorld(4, true, 2)
	w.run()
	if v := w.live.highestView(); v != 1 {
		w.check.fail("L2", "the cluster ends in view %d, want 1, because only the liar's view should end", v)
	}
	if len(w.check.violations) > 0 {
		t.Errorf("%v\n%s", w.check.violations, w.cover)
	}
}

// TestARequestThatAPrimaryPassedOnIsWatched: the client knows one replica, and the primary
// relays the requests to the others before that replica asks them to watch.
func TestARequestThatAPrimaryPassedOnIsWatched(t *testing.T) {
	t.Parallel()
	p := draw(1)
	plain(p)
	p.Timeout, p.MaxTimeout, p.SyncInterval, p.Retry = 50, 400, 25, 250_000
	p.Clients = append(p.Clients, ClientPlan{Mode: ModeUnary, Window: 1, Group: 1, Requests: 5, Pause: 50_000, OneReplica: true})
	p.Liars = []LiarPlan{{Replica: 0, Behaviours: []string{"B44 relays requests that it never proposes"}}}
	w := newWorld(p, &Options{})
	w.run()
	if len(w.check.violations) > 0 {
		t.Error(w.check.violations)
	}
	if w.cover["view change: starved"] == 0 || w.cover["lie: B44 request relayed without asking to watch"] == 0 {
		t.Errorf("the lie was not told, or cost nothing\n%s", w.cover)
	}
}

// TestAFarNetworkOrdersBatches: messages take longer than the first timeout, and longer than
// clocks may differ.
func TestAFarNetworkOrdersBatches(t *testing.T) {
	t.Parallel()
	p := draw(1)
	plain(p)
	p.Timeout, p.MaxTimeout, p.SyncInterval = 20, 400, 10
	p.Net, p.MaxDrift, p.Retry, p.End = NetPlan{Delay: 300_000}, 200_000, 2_000_000, 10_000_000
	p.Clients[0].Requests = 40
	w := newWorld(p, &Options{})
	w.run()
	if len(w.check.violations) > 0 {
		t.Error(w.check.violations)
	}
}
