package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// In these tests, a client tries to depose a correct primary by its choice of numbers and sizes (flow-control.md
// section 8.4). Replica 3 helps it, and the links have 20 Mbit/s.

// ignoreGroups makes replica 0 ignore those groups of client 0 that the function chooses, for as long as it leads.
func ignoreGroups(w *world, ignores func(first uint64, size, count int) bool) {
	h := w.hosts[0]
	check := h.loop.Filter
	holdsFor(0, 0)(w, setting{})
	h.loop.Filter = func(in *consensus.Input) bool {
		g := &in.Group
		if m, ok := in.Msg.(*message.Relay); ok {
			g = &m.Group
		}

		atRisk := string(g.Client) == w.clients[0].name && h.liar.leads()
		ignored := atRisk && ignores(g.FirstNumber(), len(g.Raw), g.Count)
		return !ignored && check(in)
	}
}

// A trickster sends hand-picked groups under the name of client 1.
type trickster struct {
	*client
}

func (x trickster) id(i int) string { return fmt.Sprint(x.name, "/", i) }

func (x trickster) toPrimary(id int, number uint64, size int) {
	x.sendGroup(0, x.signed(x.id(id), 1, number, size), consensus.Source{})
}

// viaLiar has the faulty backup relay a group to the primary, which then does not check the client's window.
func (x trickster) viaLiar(id int, number uint64, size int) {
	x.w.hosts[0].enqueueMessage(3, &message.Relay{Group: x.signed(x.id(id), 1, number, size)})
}

func (x trickster) viaBackups(id int, number uint64, size int) {
	for _, to := range []int{1, 2} {
		x.sendGroup(to, x.signed(x.id(id), 1, number, size), consensus.Source{Alone: true})
	}
}

// counting calls f at intervals, with the numbers from 1 upwards.
func (x trickster) counting(interval int64, f func(uint64)) {
	var count uint64
	x.w.every(x.w.now, interval, func() {
		count++
		f(count)
	})
}

// wantTrickFails runs a trick from the second second on, and fails if any correct backup accuses the primary.
func wantTrickFails(t *testing.T, plan func(*Plan), trick func(trickster), seconds int64) *world {
	t.Helper()
	w := setting{4, nearby, ModeUnary}.world(3, func(p *Plan) {
		p.Net.Rate, p.Clients = 20*mbit, append(p.Clients, manual)
		if plan != nil {
			plan(p)
		}
	})

	// The model would take a second version of a request for a forgery.
	w.check.ignore = append(w.check.ignore, "I4")
	w.keepAccusing(3)
	w.at(2*oneSecond, func() { trick(trickster{w.clients[1]}) })
	w.every(0, 100*millisecond, func() { w.done = w.done || w.live.highestView() > 0 })
	w.runUntil(t, seconds*oneSecond)
	if w.live.highestView() > 0 {
		t.Errorf("L9 at %s: a correct primary was deposed %s", us(w.now), w.causes())
	}
	return w
}

// undercuts has the backups wait for a high number of each id, and keeps the primary busy with lower ones.
func undercuts(ids, size int, interval int64) func(trickster) {
	const high = 1 << 20
	return func(x trickster) {
		x.counting(interval, func(n uint64) { x.toPrimary(int(n)%ids, n, size) })
		x.w.after(oneSecond, func() {
			for id := range ids {
				x.viaBackups(id, high, 100)
			}
		})
	}
}

func TestL9LowerNumbersDoNotKeepAGroupWaiting(t *testing.T) {
	t.Parallel()
	w := wantTrickFails(t, onLinksOf(5*mbit), undercuts(1, 4000-200, 10*millisecond), 9)
	if w.check.history.answers[requestKey{"c1/0", 1 << 20}] == nil {
		t.Errorf("L9 at %s: the high number is still waiting", us(w.now))
	}
}

// fillsTheBackupsRoom sends the primary a stream of numbers, of which it gives a few only to the backups. Under another
// name, it keeps the backups' shares of the primary's memory full.
func fillsTheBackupsRoom(x trickster) {
	w, filler := x.w, x.w.clients[2]
	for _, from := range []int{1, 2} {
		id := fmt.Sprint(filler.name, "/", from)
		g := filler.signed(id, 1, 0, 40<<10)
		w.every(w.now, millisecond, func() {
			if number := g.FirstNumber(); w.check.history.answers[requestKey{id, number}] != nil {
				g = filler.signed(id, 1, number+1, 40<<10)
			}
			w.hosts[0].enqueueMessage(from, &message.Relay{Group: g})
		})
	}

	// The faulty backup passes nothing on.
	check := w.hosts[0].loop.Filter
	w.hosts[0].loop.Filter = func(in *consensus.Input) bool {
		_, isRelay := in.Msg.(*message.Relay)
		return (!isRelay || in.From != 3) && check(in)
	}

	x.counting(10*millisecond, func(n uint64) {
		if n%100 == 0 {
			x.viaBackups(0, n, 100)
		} else {
			x.toPrimary(0, n, 500)
		}
	})
}

func withLittleRoom(p *Plan) { p.MaxPending, p.Clients = 512, append(p.Clients, manual) }

func TestL9ARelayThatFoundNoRoomIsNotPassedOver(t *testing.T) {
	t.Parallel()
	w := wantTrickFails(t, withLittleRoom, fillsTheBackupsRoom, 6)
	if w.cover["rejected: peer_quota"] == 0 {
		t.Error("the primary had room for every relay")
	}
}

// disguises queues a backlog, and behind it a large version of a lower number. The backups get a small version.
func disguises(x trickster) {
	x.counting(4*oneSecond, func(round uint64) {
		first := 1000 * round
		for n := range uint64(700) {
			x.viaLiar(0, first+1+n, 3000)
		}
		x.viaLiar(0, first, 5000)
		x.viaBackups(0, first, 100)
	})
}

func TestL9ALargeVersionOfARequestDoesNotHoldUpASmallOne(t *testing.T) {
	t.Parallel()
	wantTrickFails(t, nil, disguises, 6)
}

// descends sends its numbers in descending runs, and gives a few of them only to the backups.
func descends(size int, interval int64) func(trickster) {
	return func(x trickster) {
		x.counting(interval, func(n uint64) {
			number := n/500*500 + 500 - n%500
			if n%50 == 0 {
				x.viaBackups(0, number, 100)
			} else {
				x.toPrimary(0, number, size)
			}
		})
	}
}

// shuffles draws each group's route, id, number and size.
func shuffles(x trickster) {
	x.counting(5*millisecond, func(n uint64) {
		r := x.w.rnd
		send := pick(r, x.toPrimary, x.toPrimary, x.toPrimary, x.viaLiar, x.viaBackups)
		send(r.IntN(3), n+r.Uint64N(pick[uint64](r, 10, 500, 3000)), pick(r, 10, 10, 3000, 3800, 5000, 20<<10))
	})
}

// trickles sends many tiny groups, some of them only to the backups.
func trickles(interval int64) func(trickster) {
	return func(x trickster) {
		x.counting(interval, func(n uint64) { pick(x.w.rnd, x.toPrimary, x.viaBackups)(int(n%3), n, 10) })
	}
}

// The floods leave each backup so little of the primary's link that its relays queue up. With the last two seeds, the
// primary's proposals queue up too.
func TestL9ABacklogOfRelaysDoesNotDeposeThePrimary(t *testing.T) {
	longtest.Slow(t)
	for _, seed := range []uint64{0, 1, 2, 3, 4, 5, 6, 7, 63, 86} {
		r := rand.New(rand.NewPCG(seed, 0))
		plan := func(p *Plan) {
			p.Seed, p.Application, p.StateBytes, p.Net.Rate = seed, "kv", 4<<20, 5*mbit
			for range 6 {
				p.Clients = append(p.Clients, putting(pick(r, 3<<10, 16<<10), 8))
			}
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) { wantTrickFails(t, plan, trickles(2*millisecond), 12) })
	}
}

func TestL9NoChoiceOfNumbersOrSizesDeposesThePrimary(t *testing.T) {
	longtest.Slow(t)
	flood := func(p *Plan) {
		p.Application, p.StateBytes, p.Clients = "kv", 4<<20, append(p.Clients, putting(16<<10, 16))
	}
	twoFloods := func(p *Plan) {
		flood(p)
		flood(p)
	}

	for _, c := range []struct {
		name  string
		plan  func(*Plan)
		trick func(trickster)
	}{
		{"small lower numbers", nil, undercuts(1, 3800, 3*millisecond)},
		{"small lower numbers of many ids", flood, undercuts(15, 3800, 6*millisecond)},
		{"large lower numbers", nil, undercuts(1, 50<<10, 40*millisecond)},
		{"small groups in descending order", flood, descends(3000, 5*millisecond)},
		{"large groups in descending order", nil, descends(5000, 4*millisecond)},
		{"any order", nil, shuffles},
		{"any order during a flood", flood, shuffles},
		{"many tiny groups during a flood", twoFloods, trickles(3 * millisecond)},
		{"no room", withLittleRoom, fillsTheBackupsRoom},
		{"two versions", nil, disguises},
	} {
		t.Run(c.name, func(t *testing.T) { wantTrickFails(t, c.plan, c.trick, longtest.Pick[int64](15, 40)) })
	}
}
