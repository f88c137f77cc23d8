package sim

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// fillingWorld returns a world of n replicas, of which the first f have the filling behaviour and share the
// same victims. The victims' messages are delayed, so that new views leave out their view changes whenever
// possible.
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
	w.liars.viewChangesForced = true // Pretend that they were already forced, so that none are.
	for _, l := range w.liars.Liars {
		l.behaviours = []Behaviour{&filling{far: far, mute: !far, victims: victims}}
	}
	for _, v := range victims {
		w.net.lag[v] = 20_000
	}
	return w
}

// TestFilledReplicasStopNoCorrectPrimary has two liars among seven replicas lead the first two views. They
// leave some of the others with no room for a fresh batch at any sequence number of the window. The first
// correct primary must still be able to order requests.
func TestFilledReplicasStopNoCorrectPrimary(t *testing.T) {
	longtest.Slow(t)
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

// TestNobodyAwaitsWhatAnotherViewProposed has a liar send one replica a batch at the end of the window, and
// then support any replica that suspects a primary. The victim must not go on to suspect every later primary
// of the idle cluster.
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

// TestARequestThatAPrimaryPassedOnIsWatched has a client that knows only one replica. The lying primary
// relays its requests to the other backups before that replica asks them to watch. They must still notice
// that the client is being starved.
func TestARequestThatAPrimaryPassedOnIsWatched(t *testing.T) {
	t.Parallel()
	p := draw(1)
	plain(p)
	p.Timeout, p.MaxTimeout, p.SyncInterval, p.Retry = 50, 400, 25, 250_000
	p.Clients = append(p.Clients, ClientPlan{
		Mode: ModeUnary, Window: 1, Group: 1, Requests: 5, Pause: 50_000, OneReplica: true,
	})
	p.Liars = []LiarPlan{{Replica: 0, Behaviours: []string{"B44 relays requests that it never proposes"}}}
	w := newWorld(p, &Options{})
	w.run()
	if len(w.check.violations) > 0 {
		t.Error(w.check.violations)
	}
	noticed := w.cover["view change: starved"] + w.cover["view change: too_slow"]
	if noticed == 0 || w.cover["lie: B44 request relayed without asking to watch"] == 0 {
		t.Errorf("the lie was never told, or had no effect\n%s", w.cover)
	}
}

// TestAFarNetworkOrdersBatches checks that the cluster makes progress when the network delay exceeds both the
// first timeout and the permitted clock drift.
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

// TestAnImpostorsRequestsAreNotExecuted has the primary propose requests in the name of a client, signed with another
// key. Few random seeds combine this lie with clients that have keys.
func TestAnImpostorsRequestsAreNotExecuted(t *testing.T) {
	t.Parallel()
	p := draw(1)
	plain(p)
	p.Limits.Signed = true
	p.Liars = []LiarPlan{{Replica: 0, Behaviours: []string{"B46 another client's name with its own key"}}}
	w := newWorld(p, &Options{})
	wantNoViolation(t, w)
	if w.cover["lie: B46 proposal with another client's name and its own key"] == 0 {
		t.Errorf("the lie was never told\n%s", w.cover)
	}
}
