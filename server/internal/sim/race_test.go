package sim

import (
	"fmt"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// newRace returns a world that runs a race. If edit is not nil, it is applied to the plan.
func newRace(seed uint64, n int, kind RaceKind, edit func(*Plan)) *world {
	p := draw(1)
	p.Seed = seed
	planRace(rand.New(rand.NewPCG(seed, uint64(kind))), p, n, kind)
	if edit != nil {
		edit(p)
	}
	o := options()
	if *traceFlag {
		o.Trace = os.Stdout
	}
	return newWorld(p, &o)
}

func runRaces(t *testing.T, kinds ...RaceKind) {
	t.Parallel()
	for _, kind := range kinds {
		for seed := range longtest.Pick[uint64](1, 20) {
			n := 4
			if seed%4 == 3 {
				n = 7
			}
			t.Run(fmt.Sprint(kind, " ", seed), func(t *testing.T) { wantNoViolation(t, newRace(seed, n, kind, nil)) })
		}
	}
}

func TestASlowPrimaryIsReplaced(t *testing.T) {
	runRaces(t, LatePackets, Stutter, LateProposals)
}

func TestAPunctualPrimaryIsNotDeposed(t *testing.T) {
	runRaces(t, Punctual, SlowDisks, SlowHosts, SlowBackup)
}

// TestAPrimaryThatGetsWorseSlowlyIsReplaced increases the primary's delay by about half a millisecond per
// request. The primary must be replaced before it has doubled the latency.
func TestAPrimaryThatGetsWorseSlowlyIsReplaced(t *testing.T) {
	t.Parallel()
	w := newRace(0, 4, LatePackets, func(p *Plan) {
		p.Net.Delay, p.Net.Jitter = 50_000, 0
		p.Race.Amount, p.Race.Ramp = 5*p.Net.Delay, longtest.Pick[int64](60, 600)*oneSecond
		p.End, p.Clients = p.Race.From+p.Race.Ramp, p.Clients[:1]
	})
	wantNoViolation(t, w)
}

// TestLiarsCannotKeepASlowPrimary makes a backup lie, even though the slow primary already uses up the one
// fault that the cluster tolerates.
func TestLiarsCannotKeepASlowPrimary(t *testing.T) {
	t.Parallel()
	w := newRace(0, 4, LatePackets, func(p *Plan) {
		p.Race.Amount, p.Liars = 600_000, []LiarPlan{{Replica: 3, Behaviours: []string{shields}}}
	})
	wantNoViolation(t, w)
}

// placeReplicas gives the links between replicas the given round trips, in milliseconds.
func placeReplicas(w *world, roundTrips [4][4]int64) {
	w.net.drop = func(from, to int, m message.Message) bool {
		epoch := w.hosts[from].core.EpochStart()
		w.after(roundTrips[from][to]*1000/2, func() { w.deliver(from, w.hosts[to], epoch, m) })
		return true
	}
}

// TestAPrimaryAtADistantSiteIsNotDeposed has the primary in Singapore, and the backups in Virginia, Frankfurt and
// Oregon. Each backup in turn accuses the primary and reports that the others are near.
func TestAPrimaryAtADistantSiteIsNotDeposed(t *testing.T) {
	t.Parallel()
	for liar := 1; liar <= longtest.Pick(1, 3); liar++ {
		w := newRace(0, 4, Punctual, func(p *Plan) {
			p.Liars = []LiarPlan{{Replica: 4 - liar, Behaviours: []string{slanders}}}
			p.End, p.Clients = longtest.Pick[int64](40, 600)*oneSecond, p.Clients[:1]
		})
		placeReplicas(w, [4][4]int64{{0, 215, 160, 165}, {215, 0, 90, 65}, {160, 90, 0, 145}, {165, 65, 145, 0}})
		wantNoViolation(t, w)
	}
}

// TestALiarCannotTakeTheLeadAndKeepIt has a liar keep asking to rejoin, so that epochs repeatedly begin with
// it as the primary. It then proposes promptly, so its rejoining is the only evidence against it.
func TestALiarCannotTakeTheLeadAndKeepIt(t *testing.T) {
	t.Parallel()
	const liar = 3
	var led, longest int64
	firstViews := setOf[uint64]{}
	w := withLiar(liar, &scripted{tick: func(l *Liar) {
		switch {
		case l.w.now >= l.Plan.End:
		case l.w.hosts[0].core.Info().Primary == liar:
			firstViews.add(l.w.hosts[0].core.View())
			led += tick
			longest = max(longest, led)
		case l.h.core.Info().Status == message.Normal && l.w.now > oneSecond:
			led = 0
			l.w.after(0, func() { l.h.start(true) }) // The liar has no data, so its core asks to rejoin.
		}
	}}, func(p *Plan) {
		p.End, p.Limits.MaxBatch, p.Pipeline = 23*oneSecond, 64, 16
		p.Clients[0] = ClientPlan{Mode: ModeStream, Window: 1, Group: 1, Requests: 120, Pause: 100_000}
	})
	wantNoViolation(t, w)
	if len(firstViews) < 2 {
		t.Errorf("the liar was the first primary of %d epochs, want at least 2", len(firstViews))
	}
	if longest > oneSecond/4 {
		w.check.fail("L8", "the liar kept the lead for %s", us(longest))
		t.Error(w.check.violations)
	}
}

// TestThePrimaryThatIsNotReplacedCostsLittle runs primaries that stay just within what the backups tolerate.
func TestThePrimaryThatIsNotReplacedCostsLittle(t *testing.T) {
	t.Parallel()
	const d = 50_000
	late := func(l *Liar, to int, m message.Message) message.Message {
		l.w.after(l.w.raceDelay(), func() { l.Send(to, m) })
		return nil
	}
	partial := func(l *Liar, to int, m message.Message) message.Message {
		_, proposal := m.(*message.PrePrepare)
		if phase := phaseOf(m); l.w.raceDelay() > 0 && (proposal && to == 3 || phase == "prepare" || phase == "commit") {
			return nil
		}
		return m
	}
	for _, c := range []struct {
		name  string
		send  func(l *Liar, to int, m message.Message) message.Message
		least int // least is the minimum percentage of the original throughput.
	}{
		{"late by the allowance", late, 70},
		{"leaves a backup out and does not vote", partial, 58},
	} {
		w := newRace(0, 4, Punctual, func(p *Plan) {
			p.Net.Delay, p.Net.Jitter, p.Race.Amount, p.Race.Lags = d, 0, 60_000, make([]int64, 4)
			p.Liars, p.Clients[0].Mode = []LiarPlan{{Replica: 0}}, ModeStream
			p.Clients, p.End = p.Clients[:1], 3*p.Race.From
		})
		w.hosts[0].liar.behaviours = []Behaviour{&scripted{send: c.send}}
		var before, after int
		w.countAnswers(oneSecond, w.plan.Race.From, &before)
		w.countAnswers(w.plan.End-w.plan.Race.From+oneSecond, w.plan.End, &after)
		wantNoViolation(t, w)
		t.Logf("%s: %d answers before, %d after", c.name, before, after)
		if 100*after < c.least*before {
			t.Errorf("%s: the throughput fell below %d %%", c.name, c.least)
		}
	}
}
