package sim

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// In a duel, one replica behaves correctly until duelFrom, and then tries to slow the cluster down.
const duelFrom = 8 * oneSecond

// A tactic is what the faulty replica of a duel does. It returns nil if the replica's own messages stay as they are.
type tactic struct {
	name  string
	start func(w *world, l *Liar) Behaviour
}

func (x tactic) begin(w *world, faulty int) {
	l := w.hosts[faulty].liar
	if b := x.start(w, l); b != nil {
		l.behaviours = []Behaviour{b}
	}
}

// asClassic converts the rate of a healthy cluster to what it would be without the early commit.
func asClassic(rate float64) float64 { return rate * classicPercent / 100 }

// duel returns the share of its throughput that a cluster keeps over five minutes. It runs only the first of them, and
// assumes that the rate of its second half would continue. The clients send values of the given size through a backup,
// over links of 20 Mbit/s.
func duel(t *testing.T, faulty, size int, x tactic) (w *world, share float64) {
	t.Helper()
	w = withDefaults(4, 25*millisecond, func(p *Plan) {
		c := steady(ModeUnary)
		c.OpBytes, c.Window, c.Pause = size, 2, 2*millisecond
		p.Application, p.StateBytes, p.Net.Rate, p.Limits.Signed = "kv", 4<<20, 20*mbit, true
		p.Liars, p.Clients = []LiarPlan{{Replica: faulty}}, []ClientPlan{c, manual}
	})
	w.at(1, func() { w.clients[0].gateway = 2 })
	w.at(duelFrom, func() { x.begin(w, faulty) })
	const middle, end = duelFrom + 30*oneSecond, duelFrom + 60*oneSecond
	before, first, later := w.rate(2*oneSecond, duelFrom), w.rate(duelFrom, middle), w.rate(middle, end)
	w.runUntil(t, end)
	share = (first() + 9*later()) / 10 / asClassic(before())
	t.Logf("share %.2f %s", share, w.causes())
	return w, share
}

// delaying delays each message by the time that delay returns. If that is negative, it drops the message.
func delaying(name string, delay func(l *Liar, to int, m message.Message) int64) tactic {
	return tactic{name, func(w *world, _ *Liar) Behaviour {
		return &scripted{send: func(l *Liar, to int, m message.Message) message.Message {
			if d := delay(l, to, m); d >= 0 {
				w.after(d, func() { l.Send(to, m) })
			}
			return nil
		}}
	}}
}

func holding(hold int64) tactic {
	return tactic{"holds requests for " + us(hold), func(w *world, _ *Liar) Behaviour {
		holdRequests(w, w.now, hold)
		return nil
	}}
}

// stalling is silent for the first part of every period.
func stalling(part, period int64) tactic {
	name := fmt.Sprint("stalls for ", us(part), " in ", us(period))
	return delaying(name, func(l *Liar, _ int, _ message.Message) int64 {
		return max(part-l.w.now%period, 0)
	})
}

// neglecting does not vote, so that every backup is needed, and tells one of them that its late proposals are huge.
func neglecting(name string, delay int64) tactic {
	return delaying(name, func(l *Liar, to int, m message.Message) int64 {
		switch m.(type) {
		case *message.Prepare, *message.Commit, *message.Body:
			return -1
		case *message.PrePrepare:
			if to == 3 {
				l.Send(to, &message.Pace{Sending: 1 << 30})
				return delay
			}
		}
		return 0
	})
}

func eachDuel(t *testing.T, tactics []tactic, judge func(t *testing.T, size int, x tactic)) {
	t.Helper()
	for i, x := range tactics {
		sizes := []int{100, 32 << 10}
		for _, size := range longtest.Pick(sizes[i%2:][:1], sizes) {
			t.Run(fmt.Sprint(x.name, " size=", size), func(t *testing.T) { judge(t, size, x) })
		}
	}
}

func TestL12AFaultyPrimaryIsReplacedOrCostsLittle(t *testing.T) {
	longtest.Slow(t)
	eachDuel(t, []tactic{
		// The sample gives large values to every second tactic. With those, the short delays are the hardest to notice.
		stalling(oneSecond, 3*oneSecond), stalling(300*millisecond, oneSecond/2), stalling(1700*millisecond, 3*oneSecond),
		neglecting("trickles to a backup", oneSecond/2), neglecting("leaves a backup out", -1),
	}, func(t *testing.T, size int, x tactic) {
		if _, share := duel(t, 0, size, x); share < 0.6 {
			t.Errorf("L12: the primary held the throughput to %.2f", share)
		}
	})
}

// pestering accuses the primary all the time, so that one correct accuser is enough, and calls act ten times a second.
func pestering(name string, act func(l *Liar, c *client, round uint64)) tactic {
	return tactic{name, func(w *world, l *Liar) Behaviour {
		round := uint64(0)
		w.every(w.now, 100*millisecond, func() {
			round++
			l.Broadcast(&message.Pace{Slow: true, Reach: 1})
			act(l, w.clients[1], round)
		})
		return &slandering{}
	}}
}

func backupTactics() []tactic {
	return []tactic{
		delaying("is silent", func(*Liar, int, message.Message) int64 { return -1 }),
		stalling(1700*millisecond, 2*oneSecond),
		pestering("asks for trials", func(l *Liar, _ *client, round uint64) {
			l.Broadcast(&message.Pace{Slow: true, Ask: round, Trial: message.MaxPadding})
		}),
		pestering("has decoys watched", func(l *Liar, _ *client, round uint64) {
			l.Send(1, &message.Relay{Group: l.rejoinGroup(99, round), Watch: true})
		}),
	}
}

func TestL13AFaultyBackupCostsNextToNothing(t *testing.T) {
	longtest.Slow(t)
	eachDuel(t, backupTactics(), func(t *testing.T, size int, x tactic) {
		if w, share := duel(t, 3, size, x); share < 0.9 || w.live.highestView() > 0 {
			t.Errorf("L13: the backup held the throughput to %.2f, and the view is %d", share, w.live.highestView())
		}
	})
}

// clientTactics are those of a backup with a client, which is entitled to a share of the links but no view change.
func clientTactics() []tactic {
	return []tactic{
		pestering("hides a backlog", func(l *Liar, c *client, round uint64) {
			l.Send(0, &message.Relay{Group: c.signed(c.name, 1, 2*round, 200<<10)})
			l.Send(1, &message.Relay{Group: c.signed(c.name, 1, 2*round+1, 1), Watch: true})
		}),
		pestering("fills a backup's link", func(_ *Liar, c *client, round uint64) {
			if round%5 == 0 {
				c.sendGroup(1, c.signed(c.name, 1, round, 1000<<10), consensus.Source{Retry: round%2 == 0})
			}
		}),
		pestering("uses many ids", func(_ *Liar, c *client, round uint64) {
			if round%2 == 0 {
				c.sendGroup(int(round%3), c.signed(fmt.Sprint(c.name, "/", round), 1, 1, 200<<10), consensus.Source{})
			}
		}),
		pestering("has large values watched", func(l *Liar, c *client, round uint64) {
			if round%15 == 0 {
				l.Broadcast(&message.Relay{Group: c.signed(c.name, 1, round, 1000<<10), Watch: true})
			}
		}),
	}
}

func TestL9ABackupAndItsClientCannotDeposeThePrimary(t *testing.T) {
	longtest.Slow(t)
	eachDuel(t, clientTactics(), func(t *testing.T, size int, x tactic) {
		if w, _ := duel(t, 3, size, x); w.live.highestView() > 0 {
			t.Errorf("L9: a correct primary was deposed %s", w.causes())
		}
	})
}

// TestL13NoBehaviourOfABackupSlowsTheCluster tries every behaviour that does not begin epochs, together with slander.
func TestL13NoBehaviourOfABackupSlowsTheCluster(t *testing.T) {
	longtest.Slow(t)
	run := func(t *testing.T, names ...string) float64 {
		w := withDefaults(4, 25*millisecond, func(p *Plan) {
			p.Limits, p.End = message.Limits{Signed: true, MaxBatch: 64, MaxBatchBytes: 8 << 10}, 12*oneSecond
			p.Liars, p.Clients = []LiarPlan{{Replica: 3, Behaviours: names}}, []ClientPlan{steady(ModeStream), steady(ModeUnary)}
		})
		if w.plan.beginsEpochs() || slices.Contains(names, isTwice) {
			t.Skip("a new epoch has a new primary")
		}
		w.at(1, func() { w.clients[1].gateway = 2 })
		w.at(1, func() { // Some behaviours play an operator too, and ask the primary to hand over.
			check := w.hosts[0].loop.Filter
			w.hosts[0].loop.Filter = func(in *consensus.Input) bool { return in.Kind != consensus.InDrain && check(in) }
		})
		rate := w.rate(4*oneSecond, w.plan.End)
		w.runUntil(t, w.plan.End)
		if w.live.highestView() > 0 {
			t.Errorf("L9: a correct primary was deposed %s", w.causes())
		}
		return rate()
	}
	healthy := asClassic(run(t))
	for _, b := range slices.Concat(registry, paceRegistry) {
		t.Run(b.name, func(t *testing.T) {
			if share := run(t, b.name, slanders) / healthy; share < 0.9 {
				t.Errorf("L13: the backup held the throughput to %.2f", share)
			}
		})
	}
}
