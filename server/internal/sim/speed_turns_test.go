package sim

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// These tests concern the check of a busy primary's turns (flow-control.md section 8.3). Client 0 makes small writes,
// and the others flood the cluster. Run the tests with -v to see the figures in flow-control.md.

// silenceTurns has client 0 make one large write at the given time. For the next 8 s, the check of the turns cannot
// then hide a fault in the rest of the pace check.
func (w *world) silenceTurns(at int64) {
	w.at(at, func() {
		c := w.clients[0]
		c.sendGroup(0, c.signed(c.name+"/other", 1, 1, 5<<10), consensus.Source{})
	})
}

// flooding adds clients that each keep a window of writes of the given size outstanding, on links of the given rate.
func flooding(clients, size, window int, rate int64) func(*Plan) {
	return func(p *Plan) {
		withBulk(size, window)(p)
		for range clients - 1 {
			p.Clients = append(p.Clients, putting(size, window))
		}
		p.Net.Rate = rate
	}
}

var usualFlood = flooding(1, 16<<10, 16, 20*mbit)

// inACrowd makes a Go client behave as it does in a crowd at worst: it involves the backups only after 8 s.
func inACrowd(p *Plan) {
	usualFlood(p)
	p.Seed, p.Retry = 2, 8*oneSecond
}

// waitsUnder returns the longest wait of client 0 before the lie begins, and after it.
func waitsUnder(t *testing.T, w *world, lie func(), length int64) (honest, lying int64) {
	before := w.longestWait(0, 3*oneSecond) // By then, the first burst of the flood has passed.
	w.at(liesAt, func() {
		honest = *before
		lie()
	})

	// Once the liar is gone and the client has been served, the rest would only take time.
	w.every(liesAt, 100*millisecond, func() {
		list := w.clients[0].outstanding
		served := len(list) == 0 || w.now-list[0].issuedAt < 500*millisecond
		w.done = w.done || (w.live.highestView() > 0 && served)
	})

	after := w.longestWait(0, liesAt)
	w.runUntil(t, liesAt+length)
	t.Logf("longest %s under a correct primary, and then %s; view %d %s",
		us(honest), us(*after), w.live.highestView(), w.causes())
	return honest, *after
}

func TestL12AFloodIsNoExcuseForPassingARequestOver(t *testing.T) {
	longtest.Slow(t)
	near, goClient, far := setting{4, nearby, ModeUnary}, setting{4, nearby, ModeStream}, setting{7, distant, ModeUnary}
	for _, c := range []struct {
		name  string
		s     setting
		plan  func(*Plan)
		bound int64 // bound limits the longest wait, in milliseconds.
	}{
		{"16 KiB", near, usualFlood, 2400},
		{"16 KiB and a Go client", goClient, usualFlood, 3500},
		{"16 KiB at a distance", far, usualFlood, 4500},
		{"40 names", near, flooding(40, 16<<10, 1, 20*mbit), 2400},
		{"1 MB at 200 Mbit", near, flooding(1, 1000<<10, 2, 200*mbit), 2800},
		{"1 MB at 20 Mbit", near, flooding(1, 1000<<10, 2, 20*mbit), 10_000},
		{"a crowd", goClient, inACrowd, 13_000},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := c.s.world(0, c.plan)
			_, longest := waitsUnder(t, w, func() { holdsFor(60_000, 60_000)(w, c.s) }, (c.bound+500)*millisecond)
			if w.live.highestView() != 1 || longest > c.bound*millisecond {
				t.Errorf("L12: the view is %d, want 1 after at most %d ms", w.live.highestView(), c.bound)
			}
		})
	}
}

// The oldest group that the backups time is one that the rule does not cover.
func TestL12ALiarCannotHideItsVictimBehindALargeRequest(t *testing.T) {
	t.Parallel()
	s := setting{4, nearby, ModeUnary}
	w := s.world(0, func(p *Plan) {
		usualFlood(p)
		p.Clients = append(p.Clients, manual)
	})

	h, shield := w.hosts[0], w.clients[2]
	_, longest := waitsUnder(t, w, func() {
		holdsFor(60_000, 60_000)(w, s)
		check := h.loop.Filter
		h.loop.Filter = func(in *consensus.Input) bool {
			relay, isRelay := in.Msg.(*message.Relay)
			return (!isRelay || string(relay.Group.Client) != shield.name) && check(in)
		}
		h.liar.Broadcast(&message.Relay{Group: shield.signed(shield.name, shield.session, 1, 8<<10), Watch: true})
	}, 3*oneSecond)

	if w.live.highestView() != 1 || longest > 2500*millisecond {
		t.Errorf("L12 at %s: the view is %d, want 1 after at most 2.5 s", us(w.now), w.live.highestView())
	}
}

// This is the worst case, in which neither the pace check nor the turns apply. The victim is in a crowd, and the liar
// ignores one of its writes while it keeps ordering the others.
func TestL12TheDeadlinesBoundAVictimWhoseNameIsBeingServed(t *testing.T) {
	longtest.Slow(t)
	for _, s := range []setting{{4, nearby, ModeStream}, {7, distant, ModeStream}} {
		w := s.world(0, func(p *Plan) {
			inACrowd(p)
			p.Clients[0].OpBytes, p.Clients[0].Window, p.Clients[0].Pause = 16<<10, 2, 200*millisecond
		})

		_, longest := waitsUnder(t, w, func() { ignoreOneRequest(w) }, 46*oneSecond)
		if longest < 26*oneSecond || longest > 45*oneSecond {
			t.Errorf("L12: want the longest deadline to apply, and a wait of at most 45 s")
		}
	}
}

// ignoreOneRequest makes replica 0 ignore the next request of client 0, and no other.
func ignoreOneRequest(w *world) {
	h := w.hosts[0]
	check := h.loop.Filter
	holdsFor(60_000, 60_000)(w, setting{})
	withholds := h.loop.Filter

	var victim *uint64
	h.loop.Filter = func(in *consensus.Input) bool {
		g := &in.Group
		if m, ok := in.Msg.(*message.Relay); ok {
			g = &m.Group
		}
		if string(g.Client) != w.clients[0].name {
			return check(in)
		}

		if victim == nil {
			victim = new(g.FirstNumber())
		}
		if g.FirstNumber() == *victim {
			return withholds(in)
		}
		return check(in)
	}
}

// sendsEvery has client 0 also send a group of the given size to a replica at intervals, under another id.
func sendsEvery(interval int64, replica, size int) func(*world) {
	return func(w *world) {
		c, number := w.clients[0], uint64(0)
		w.every(w.now, interval, func() {
			number++
			c.sendGroup(replica, c.signed(c.name+"/other", 1, number, size), consensus.Source{})
		})
	}
}

// burstsEvery has client 0 send many small groups at intervals, under another id, and through every backup.
func burstsEvery(interval int64, count int) func(*world) {
	return func(w *world) {
		c, number := w.clients[0], uint64(0)
		w.every(w.now, interval, func() {
			for range count {
				number++
				c.sendGroup(1+int(number%3), c.signed(c.name+"/other", 1, number, 100), consensus.Source{})
			}
		})
	}
}

// slowPrimary makes the primary execute far more slowly than the backups.
func slowPrimary(w *world) {
	w.plan.Exec = 4 * millisecond
	w.hosts[0].slowdown = 30
}

// A backup accuses the primary throughout, so a single mistaken one would depose it.
func wantPrimaryKept(t *testing.T, s setting, plan func(*Plan), begin func(*world), length int64) {
	w := s.world(3, plan)
	w.keepAccusing(3)
	if begin != nil {
		w.at(2*oneSecond, func() { begin(w) })
	}

	longest := w.longestWait(0, 0)
	w.runUntil(t, length)
	if w.live.highestView() > 0 || w.clients[0].answered == 0 {
		t.Errorf("L9 at %s: a correct primary was deposed %s, or has answered nothing", us(w.now), w.causes())
	}
	t.Logf("longest %s", us(*longest))
}

// A correct primary makes an owner sit out rounds after a large group.
func TestL9AnOwnerInDebtIsNotPassedOver(t *testing.T) {
	t.Parallel()
	wantPrimaryKept(t, setting{4, nearby, ModeUnary}, flooding(12, 2<<10, 16, 5*mbit), func(w *world) {
		c := w.clients[0]
		c.sendGroup(0, c.signed(c.name+"/other", 1, 1, 60<<10), consensus.Source{})
	}, 7*oneSecond)
}

// On these links, a batch reaches the backups two seconds after the primary has composed it.
func TestL9BatchesThatPredateARequestDoNotPassItOver(t *testing.T) {
	longtest.Slow(t)
	for seed := range uint64(10) {
		plan := withIDs(3, func(p *Plan) {
			p.Seed, p.Application, p.StateBytes, p.Net.Rate = seed, "kv", 4<<20, 5*mbit
			for _, size := range []int{16 << 10, 16 << 10, 16 << 10, 16 << 10, 3 << 10, 3 << 10} {
				p.Clients = append(p.Clients, putting(size, 8))
			}
		})
		t.Run(fmt.Sprint(seed), func(t *testing.T) { wantTrickFails(t, plan, churns(10*millisecond), 12) })
	}
}

func TestL9ABusyPrimaryServesInTurn(t *testing.T) {
	longtest.Slow(t)
	with := func(edit func(*Plan)) func(*Plan) {
		return func(p *Plan) {
			flooding(1, 16<<10, 64, 20*mbit)(p)
			edit(p)
		}
	}

	near := setting{4, nearby, ModeUnary}
	for _, c := range []struct {
		name  string
		s     setting
		plan  func(*Plan)
		begin func(*world)
	}{
		{"a Go client", setting{4, nearby, ModeStream}, flooding(1, 16<<10, 64, 20*mbit), nil},
		{"at a distance", setting{4, distant, ModeUnary}, flooding(1, 16<<10, 64, 20*mbit), nil},
		{"thin links", near, flooding(1, 16<<10, 64, 5*mbit), nil},
		{"large values", near, flooding(1, 1000<<10, 4, 20*mbit), nil},
		{"many names", near, flooding(24, 64<<10, 2, 20*mbit), nil},
		{"a full window", near, with(func(p *Plan) { p.Interval, p.Window, p.Pipeline = 4, 8, 4 }), nil},
		{"no room for more requests", near, with(func(p *Plan) { p.MaxPending = 16 }), sendsEvery(50*millisecond, 1, 100)},
		{"no room for a burst", near, with(func(p *Plan) {
			p.MaxPending = 128
			p.Clients[0].Pause = 20 * oneSecond
		}), burstsEvery(4*oneSecond, 80)},
		{"timers", near, with(func(p *Plan) { p.Timers = TimersPlan{Longest: 200 * millisecond} }), nil},
		{"lost messages", near, usualFlood, func(w *world) { w.plan.Net.Loss = 0.05 }},
		{"the name also writes large values", near, usualFlood, sendsEvery(3*oneSecond, 0, 200<<10)},
		{"a backup on a thin link", near, usualFlood, func(w *world) {
			w.net.up[2].rate, w.net.down[2].rate = 5*mbit, 5*mbit
		}},
		{"a dead link", near, usualFlood, func(w *world) { w.breakLink(0, 2, 100*oneSecond, false) }},
		{"slow disks", near, usualFlood, func(w *world) { w.plan.Disk = 300 * millisecond }},
		{"slow execution", near, with(func(*Plan) {}), func(w *world) { w.plan.Exec = 300 * millisecond }},
		{"the primary executes slowly", near, func(p *Plan) {
			flooding(6, 2<<10, 16, 20*mbit)(p)
			p.Clients[0].Pause = 20 * oneSecond
		}, func(w *world) {
			slowPrimary(w)
			burstsEvery(2*oneSecond, 80)(w)
		}},
		{"starved event loops", near, with(func(*Plan) {}), func(w *world) { w.plan.LoopDelay = 100 * millisecond }},
		{"the primary pauses", near, usualFlood, func(w *world) {
			w.every(w.now, 3*oneSecond, func() { w.pauseFor(0, 600*millisecond) })
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			wantPrimaryKept(t, c.s, c.plan, c.begin, longtest.Pick[int64](12, 30)*oneSecond)
		})
	}
}

// The primary makes client 0 rest for its expensive requests, which cost the backups only half as much.
func TestL9AnOwnerThatRestsIsNotPassedOver(t *testing.T) {
	longtest.Slow(t)
	for _, each := range []int64{20 * millisecond, 150 * millisecond, 400 * millisecond} {
		t.Run(fmt.Sprint(us(each)), func(t *testing.T) {
			wantPrimaryKept(t, setting{4, nearby, ModeUnary}, func(p *Plan) {
				usualFlood(p)
				p.Clients = append(p.Clients, p.Clients[0])
			}, func(w *world) { w.makeCostly(0, each) }, 16*oneSecond)
		})
	}
}

// The faulty backup has the others watch a long backlog of one name, and then a single group of another. They forward
// all of that to the primary, which needs several seconds to receive it.
func TestL9AGroupBehindALongBacklogIsNotPassedOver(t *testing.T) {
	t.Parallel()
	plan := func(p *Plan) { p.Net.Rate, p.Clients = 5*mbit, append(p.Clients, manual) }
	w := wantTrickFails(t, plan, func(x trickster) {
		show := func(c *client, number uint64, size int) {
			g := c.signed(c.name+"/0", 1, number, size)
			for _, witness := range x.w.hosts[1:3] {
				witness.accept(3, &message.Relay{Group: g, Watch: true})
			}
		}

		// The second name has yet to be granted its rights.
		x.w.after(2*oneSecond, func() {
			for n := range uint64(300) {
				show(x.client, 1+n, 3800)
			}
			show(x.w.clients[2], 1, 100)
		})
	}, 12)

	if w.check.history.answers[requestKey{"c2/0", 1}] == nil {
		t.Errorf("L9 at %s: the single group is still waiting", us(w.now))
	}
}
