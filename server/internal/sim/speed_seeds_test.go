package sim

import (
	"math/rand/v2"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// TestSpeedSeeds draws timely networks, loads, hostile clients and f faulty backups. The primary is correct and has a
// link as fast as any, so it must keep its view (L9), and a light client must be served within the deadline (L10).
func TestSpeedSeeds(t *testing.T) {
	longtest.Slow(t)
	eachSeed(t, 8, func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 0))
		n, delay := pick(r, 4, 4, 7, 13), pick[int64](r, 10, 25, 50, 100)*millisecond
		size, fast := pick(r, 100, 16<<10, 200<<10, 1000<<10), pick[int64](r, 20, 50)*mbit
		slow := pick(r, fast, fast, 10*mbit)
		w := withDefaults(n, delay, func(p *Plan) {
			p.Seed, p.Application, p.StateBytes, p.Net.Rate, p.Limits.Signed = seed, "kv", 4<<20, fast, true
			p.Retry = pick[int64](r, 1, 8) * oneSecond
			p.Clients = []ClientPlan{steady(ModeStream), manual, putting(size, pick(r, 1, 3))}
			if seed%2 == 1 {
				sibling := withUploads(proxying(20), 8<<10, 8)
				sibling.sharesName = true
				p.Clients[2].proxy.on = true
				p.Clients, p.Limits.IdempotencyKeys = append(p.Clients, sibling), true
			}
			for i := n - (n-1)/3; i < n; i++ {
				p.Liars = append(p.Liars, LiarPlan{Replica: i})
			}
		})
		for i := 1; i < n; i++ {
			rate := pick(r, fast, slow)
			w.net.up[i].rate, w.net.down[i].rate = rate, rate
		}
		t.Logf("%d replicas, %s apart, %d and %d Mbit/s, values of %d bytes", n, us(delay), fast/mbit, slow/mbit, size)
		for i, plan := range w.plan.Liars {
			x := pick(r, backupTactics()...)
			if i == 0 && r.IntN(2) == 0 { // The liars have only one client between them.
				x = pick(r, clientTactics()...)
			}
			t.Logf("replica %d %s", plan.Replica, x.name)
			w.at(between(r, oneSecond, duelFrom), func() { x.begin(w, plan.Replica) })
		}
		wait := w.longestWait(0, 0)
		w.runUntil(t, 35*oneSecond)
		if w.live.highestView() > 0 {
			t.Errorf("L9: a correct primary was deposed %s", w.causes())
		}
		batch := int64(w.plan.Limits.MaxBatchBytes) * oneSecond / min(fast/int64(n-1), slow)
		if most := max(8*oneSecond, 2*oneSecond+8*batch); *wait > most {
			t.Errorf("L10: a small request waited for %s, want at most %s", us(*wait), us(most))
		}
	})
}
