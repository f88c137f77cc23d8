package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// These tests enforce the table about lying primaries in performance.md. Run them with -v to see its figures.

const (
	nearby  = 250              // nearby is the one-way delay within a site.
	distant = 50 * millisecond // distant is that between sites.
	liesAt  = 4 * oneSecond
)

// A setting is a cluster with keys, and the way in which client 0 makes its small writes, one at a time.
type setting struct {
	n     int
	delay int64
	mode  Mode
}

func eachSetting(t *testing.T, name string, run func(*testing.T, setting)) {
	all := []setting{
		{4, nearby, ModeStream}, {7, nearby, ModeUnary}, {4, distant, ModeUnary}, {7, distant, ModeStream},
		{4, nearby, ModeUnary}, {7, nearby, ModeStream}, {4, distant, ModeStream}, {7, distant, ModeUnary},
	}
	for _, s := range longtest.Pick(all[:4], all) {
		t.Run(fmt.Sprintf("%s/n=%d,%dms,%s", name, s.n, s.delay/millisecond, s.mode), func(t *testing.T) { run(t, s) })
	}
}

// choose returns the one of two times in milliseconds that applies at this distance.
func (s setting) choose(near, far int64) int64 {
	if s.delay == nearby {
		return near * millisecond
	}
	return far * millisecond
}

func (s setting) world(faulty int, edit func(*Plan)) *world {
	w := withDefaults(s.n, s.delay, func(p *Plan) {
		p.Disk, p.Limits.Signed, p.Clients = 4000, true, []ClientPlan{steady(s.mode)}
		p.Clients[0].Pause = 20 * millisecond
		p.Liars = []LiarPlan{{Replica: faulty}}
		if edit != nil {
			edit(p)
		}
	})
	for _, h := range w.hosts {
		w.at(1, h.reconnect)
	}
	w.at(1, func() { w.clients[0].gateway = 2 })
	return w
}

// meanWait returns a function that reports how long the requests of client 0 took on average between two times.
func (w *world) meanWait(from, until int64) func() int64 {
	var waited int64
	w.every(from, millisecond, func() {
		if w.now < until {
			waited += int64(len(w.clients[0].outstanding)) * millisecond
		}
	})
	rate := w.rate(from, until, 0)
	return func() int64 { return int64(float64(waited) / max(rate()*float64(until-from)/oneSecond, 1)) }
}

// withhold makes replica 0 delay the requests of client 0. hold is asked about each copy that arrives, and is told
// whether the other replicas have been shown it. The liar orders requests of its own, and never accuses itself.
func withhold(w *world, hold func(shown bool) int64) {
	h := w.hosts[0]
	due := map[uint64]int64{}
	check := h.loop.Filter
	h.loop.Filter = func(in *consensus.Input) bool {
		g, shown := &in.Group, in.Source.Retry
		if m, ok := in.Msg.(*message.Relay); ok {
			g, shown = &m.Group, m.Watch
		}
		if string(g.Client) != w.clients[0].name || !h.liar.leads() {
			return check(in)
		}

		number, at := g.FirstNumber(), w.now+hold(shown)
		if earlier, ok := due[number]; !ok || at < earlier {
			due[number] = at
			if later := *in; at > w.now {
				w.at(at, func() { h.enqueueInput(later) })
			}
		}
		return w.now >= due[number] && check(in)
	}

	w.every(w.now, 500*millisecond, func() {
		if h.liar.leads() {
			h.enqueueMessage(1, &message.Relay{Group: h.liar.rejoinGroup(99, uint64(w.now))})
		}
	})
	h.liar.behaviours = []Behaviour{&scripted{send: func(_ *Liar, _ int, m message.Message) message.Message {
		if p, ok := m.(*message.Pace); ok && p.Slow {
			return nil
		}
		return m
	}}}
}

func holdsFor(near, far int64) func(*world, setting) {
	return func(w *world, s setting) { withhold(w, func(bool) int64 { return s.choose(near, far) }) }
}

func servesWhatIsShown(w *world, _ setting) {
	withhold(w, func(shown bool) int64 { return delayIf(!shown, 7500*millisecond) })
}

func feignsLargeBatches(w *world, s setting) {
	holdsFor(7500, 7500)(w, s)
	l := w.hosts[0].liar
	w.every(w.now, tick, func() {
		if l.leads() {
			l.Broadcast(&message.Pace{Sending: 1 << 20})
			l.Broadcast(&message.Prepare{N: l.h.core.Info().LastExecuted + 2, Digest: [32]byte{1}})
		}
	})
}

// usesUpTheTolerance delays every request by the allowance, and now and then one by as much as has been forgiven.
func usesUpTheTolerance(w *world, s setting) {
	withhold(w, func(bool) int64 {
		steady := s.choose(18, 210)
		return steady + delayIf(w.now%(4*oneSecond) < 2*steady, 170*millisecond)
	})
}

// spendsTheToleranceAtOnce holds one request for almost as long as the backups tolerate.
func spendsTheToleranceAtOnce(w *world, s setting) {
	until := w.now + s.choose(1000, 2000)
	withhold(w, func(bool) int64 { return max(until-w.now, 0) })
}

func (w *world) pauseFor(replica int, length int64) {
	f := &Fault{Kind: Pause, Nodes: []int{replica}}
	w.beginFault(f)
	w.after(length, func() { w.changeFault(f, -1) })
}

func withBulk(size, window int) func(*Plan) {
	return func(p *Plan) {
		p.Application, p.StateBytes, p.Net.Rate = "kv", 4<<20, 20*mbit
		p.Clients[0].OpBytes = 8
		p.Clients = append(p.Clients, putting(size, window))
	}
}

func TestL12ALyingPrimaryServesPromptlyOrGoes(t *testing.T) {
	longtest.Slow(t)
	bystander := func(p *Plan) { p.Clients = append(p.Clients, p.Clients[0]) }
	for _, c := range []struct {
		name      string
		plan      func(*Plan)
		lie       func(*world, setting)
		stays     bool
		near, far int64 // These bound the longest wait, in milliseconds.
	}{
		{"holds requests", nil, holdsFor(7500, 7500), false, 1400, 3200},
		{"holds them briefly", nil, holdsFor(60, 500), false, 700, 3000},
		{"censors one client", bystander, holdsFor(7500, 7500), false, 1600, 3400},
		{"feigns large batches", func(p *Plan) { p.Net.Rate = 100 * mbit }, feignsLargeBatches, false, 3000, 5000},
		{"sends everything late", nil, func(w *world, s setting) { w.net.lag[0] = s.choose(80, 400) }, false, 700, 3000},
		{"freezes", nil, func(w *world, _ setting) { w.pauseFor(0, 100*oneSecond) }, false, 600, 2600},
		{"serves what is shown", nil, servesWhatIsShown, true, 300, 1500},
		{"uses up the tolerance", nil, usesUpTheTolerance, true, 300, 1500},
		{"spends it at once", nil, spendsTheToleranceAtOnce, true, 1100, 2400},
	} {
		eachSetting(t, c.name, func(t *testing.T, s setting) {
			w := s.world(0, c.plan)
			settled := liesAt + s.choose(3000, 12_000)
			end := settled + s.choose(4000, 20_000)
			w.at(liesAt, func() { c.lie(w, s) })
			before, after, longest := w.meanWait(oneSecond, liesAt), w.meanWait(settled, end), w.longestWait(0, liesAt)
			w.runUntil(t, end)

			view := w.live.highestView()
			t.Logf("mean %s, then %s; longest %s; view %d %s", us(before()), us(after()), us(*longest), view, w.causes())
			if (view == 0) != c.stays || view > 1 {
				t.Errorf("L12: the view is %d", view)
			}
			if after() > before()+25*millisecond+6*s.delay || *longest > s.choose(c.near, c.far) {
				t.Errorf("L12: want at most 25 ms and three round trips more, and a pause of %s", us(s.choose(c.near, c.far)))
			}
		})
	}
}

// Whatever steady delay a liar chooses, it is replaced or stays within the bound.
func TestL12NoSteadyDelayBeatsTheBound(t *testing.T) {
	longtest.Slow(t)
	eachSetting(t, "just beyond it", func(t *testing.T, s setting) {
		w := s.world(0, func(p *Plan) { p.Clients[0].Pause = millisecond })
		w.at(oneSecond, func() { holdsFor(26, 326)(w, s) })
		w.every(oneSecond, tick, func() { w.done = w.done || w.live.highestView() > 0 })
		w.runUntil(t, 30*oneSecond)
		t.Logf("view %d at %s", w.live.highestView(), us(w.now))
		if w.live.highestView() == 0 {
			t.Errorf("L12 at %s: the liar is still the primary", us(w.now))
		}
	})
}

// The liar's core is not told which requests have been executed, so it orders the same one again and again.
func TestL12RepeatedRequestsAreNoExcuse(t *testing.T) {
	t.Parallel()
	s := setting{4, nearby, ModeUnary}
	w := s.world(0, func(p *Plan) { p.Clients = append(p.Clients, manual) })
	h, other := w.hosts[0], w.clients[1]
	w.silenceTurns(oneSecond / 4)
	w.at(oneSecond, func() {
		holdsFor(7500, 7500)(w, s)
		check := h.loop.Filter
		h.loop.Filter = func(in *consensus.Input) bool {
			if in.Kind == consensus.InExecuted {
				in.Executed.Windows = nil
			}
			return check(in)
		}

		old := other.signed(other.name, other.session, 1, 3<<10)
		w.every(w.now, tick/2, func() { h.submit(old, consensus.Source{}) })
	})

	w.runUntil(t, 2400*millisecond)
	if w.live.highestView() != 1 {
		t.Errorf("L12 at %s: the view is %d, want 1", us(w.now), w.live.highestView())
	}
}

// The check of the primary's turns does not cover a write of this size.
func TestL12InASaturatedClusterALiarIsBoundByTheDeadline(t *testing.T) {
	longtest.Slow(t)
	for _, hold := range []int64{6000, 60_000} {
		eachSetting(t, fmt.Sprint("holds for ", hold), func(t *testing.T, s setting) {
			w := s.world(0, func(p *Plan) {
				usualFlood(p)
				p.Clients[0].OpBytes = 5 << 10
			})
			_, longest := waitsUnder(t, w, func() { holdsFor(hold, hold)(w, s) }, 14*oneSecond)
			if longest > 13*oneSecond {
				t.Errorf("L12 at %s: want at most 13 s", us(w.now))
			}
		})
	}
}

// Such a client brings no witness, so the pause that the backups allow a primary begins only with its retry.
func TestClientsOfEarlierReleasesWaitForTheirRetryAndOnePause(t *testing.T) {
	longtest.Slow(t)
	const pause = 1400 * millisecond
	for _, lie := range []func(*world, setting){holdsFor(7500, 7500), servesWhatIsShown} {
		s := setting{4, nearby, ModeStream}
		w := s.world(0, func(p *Plan) { p.Seed = 2 })
		w.at(liesAt, func() { lie(w, s) })
		longest := w.longestWait(0, 0)
		w.runUntil(t, liesAt+5*oneSecond)
		if *longest < w.plan.Retry || *longest > w.plan.Retry+pause {
			t.Errorf("the longest wait was %s, want %s to %s", us(*longest), us(w.plan.Retry), us(w.plan.Retry+pause))
		}
	}
}

// One backup accuses the primary throughout, so with four replicas a single mistaken backup would depose it.
func TestL9HardshipIsNotBlamedOnThePrimary(t *testing.T) {
	longtest.Slow(t)
	for _, c := range []struct {
		name  string
		plan  func(*Plan)
		begin func(*world)
	}{
		{"overload", withBulk(16<<10, 64), func(*world) {}},
		{"occasional large values", func(p *Plan) {
			withBulk(1000<<10, 1)(p)
			p.Clients[1].Pause = 4 * oneSecond
		}, func(*world) {}},
		{"slow disks", nil, func(w *world) { w.plan.Disk = 300 * millisecond }},
		{"slow execution", nil, func(w *world) { w.plan.Exec = 300 * millisecond }},
		{"starved event loops", nil, func(w *world) { w.plan.LoopDelay = 100 * millisecond }},
		{"random stalls", nil, func(w *world) {
			w.pauseFor(1, 200*millisecond) // If the primary were the first to stall, it might be replaced.
			r := rand.New(rand.NewPCG(1, 2))
			w.every(w.now+200*millisecond, 200*millisecond, func() { w.pauseFor(r.IntN(w.plan.N), r.Int64N(400*millisecond)) })
		}},
		{"short stalls of the primary", nil, func(w *world) {
			w.every(w.now, 3*oneSecond, func() { w.pauseFor(0, 200*millisecond) })
		}},
		{"a distant backup is needed", nil, func(w *world) {
			w.net.lag[1] = 100 * millisecond
			w.after(4*oneSecond, func() {
				w.net.drop = func(from, _ int, m message.Message) bool {
					return from == 3 && (phaseOf(m) == "prepare" || phaseOf(m) == "commit")
				}
			})
		}},
		{"a liar has executed decoys watched again", nil, func(w *world) {
			l := w.hosts[3].liar
			decoy := &message.Relay{Group: l.rejoinGroup(99, 1), Watch: true}
			w.every(w.now, 3*millisecond, func() { l.Send(1, decoy) })
		}},
	} {
		eachSetting(t, c.name, func(t *testing.T, s setting) {
			w := s.world(3, c.plan)
			w.keepAccusing(3)
			w.at(2*oneSecond, func() { c.begin(w) })
			w.runUntil(t, longtest.Pick[int64](12, 30)*oneSecond)
			if w.live.highestView() > 0 {
				t.Errorf("L9: a correct primary was deposed %s", w.causes())
			}
		})
	}
}

func TestABackupWorksAroundADeadLinkToThePrimary(t *testing.T) {
	t.Parallel()
	for _, noticed := range []bool{true, false} {
		w := setting{4, nearby, ModeUnary}.world(3, func(p *Plan) { p.Limits.Signed = false })
		w.at(2*oneSecond, func() { w.breakLink(0, 2, 100*oneSecond, noticed) })
		mean := w.meanWait(3*oneSecond, 8*oneSecond)
		w.runUntil(t, 8*oneSecond)
		if status := w.hosts[2].core.Info().Status; status != message.Normal {
			t.Errorf("L9 at %s: the backup is %s, want it to keep voting", us(w.now), status)
		}
		if mean() > 12*millisecond || w.live.highestView() > 0 {
			t.Errorf("noticed %t: a write takes %s, want at most 12 ms and no view change %s", noticed, us(mean()), w.causes())
		}
	}
}

func TestASickSuccessorDoesNotProlongAStall(t *testing.T) {
	t.Parallel()
	w := setting{4, nearby, ModeUnary}.world(3, nil)
	w.at(oneSecond, func() { w.pauseFor(1, 100*oneSecond) })
	w.at(oneSecond+300*millisecond, func() { w.net.lag[0] = 60 * millisecond })
	longest := w.longestWait(0, 0)
	w.runUntil(t, 6*oneSecond)
	if view := w.live.highestView(); view != 2 || *longest > oneSecond {
		t.Errorf("the view is %d and the longest wait %s, want 2 and at most 1 s %s", view, us(*longest), w.causes())
	}
}

func TestWitnessesTakeNothingFromThinLinks(t *testing.T) {
	longtest.Slow(t)
	for _, mode := range []Mode{ModeStream, ModeUnary} {
		w := setting{4, nearby, mode}.world(3, withBulk(16<<10, 64))
		for i, rate := range []int64{50, 5, 5, 50} {
			w.net.up[i].rate, w.net.down[i].rate = rate*mbit, rate*mbit
		}
		bulk := w.rate(liesAt, liesAt+20*oneSecond, 1)
		w.runUntil(t, liesAt+20*oneSecond)
		t.Logf("%s: %.1f values a second %s", mode, bulk(), w.causes())
		if bulk() < 17 || w.live.highestView() > 0 {
			t.Errorf("L9 at %s: want at least 17 values a second, and no view change", us(w.now))
		}
	}
}
