package sim

import (
	"flag"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

var (
	aimedFirst = flag.Uint64("aimed.first", 0, "the first seed of TestPowerFailsAtTheMomentOfAnAnswer")
	aimedFor   = flag.Duration("aimed.for", 0, "run further seeds of that test until this time has passed")
)

// Random faults rarely strike in the instant after an answer, when an early commit has left the fewest traces on disk.
func TestPowerFailsAtTheMomentOfAnAnswer(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	total := Coverage{}
	deadline := time.Now().Add(*aimedFor)

	var count uint64
	for ; count < longtest.Pick[uint64](10, 200) || time.Now().Before(deadline); count++ {
		seed := *aimedFirst + count
		r := rand.New(rand.NewPCG(seed, 99))
		w := newWorld(drawAimed(r, seed), &Options{})
		w.cutPowerAfterAnswers(r)

		report := w.runAndReport(seed)
		total.Add(report.Coverage)
		if len(report.Violations) > 0 {
			t.Errorf("seed %d: %.900s", seed, report.Violations[0])
		}
	}

	t.Logf("%d seeds, %d power failures, %d batches kept from Q alone", count, total["power failures"], total[chosenFromQ])
	if total[chosenFromQ] == 0 {
		t.Error("no new view had to keep a batch that was committed early")
	}
}

// drawAimed draws a cluster with disks and one client, in which f replicas lie about early commits or lose their disk.
func drawAimed(r *rand.Rand, seed uint64) *Plan {
	p := &Plan{Seed: seed, N: pick(r, 4, 4, 5, 6, 7)}
	drawConfig(r, p)
	drawPace(r, p)
	drawClocks(r, p)
	drawClients(r, p)
	for !p.Durable {
		drawDisks(r, p)
	}

	p.Application = "kv"
	p.latestRules = true
	p.Clients = p.Clients[:1]
	quick(p, 150)
	p.Clients[0].Window = pick(r, 1, 1, 4)
	p.Clients[0].Pause = 8 * millisecond
	p.Net.Loss = pick(r, 0, 0, 0.02)
	p.Disk = pick[int64](r, 100, 2000)
	if r.IntN(3) == 0 {
		p.classic = r.Uint64N(1 << p.N)
	}

	for k, replica := range r.Perm(p.N)[:p.F()] {
		losesDisk := (k == 1 && r.IntN(3) > 0) || (p.F() == 1 && r.IntN(4) == 0)
		if !losesDisk {
			p.Liars = append(p.Liars, LiarPlan{replica, []string{pick(r, earlyRegistry...).name}})
			continue
		}
		at := between(r, p.End/10, p.End/2)
		p.Fresh = true
		p.Faults = []Fault{{Kind: Crash, Nodes: []int{replica}, At: at, Until: at + 50*millisecond}}
	}

	if r.IntN(4) == 0 {
		p.Limits.Signed = true
		p.Members.Changes = 2
		p.raisesRules = true
	}
	return p
}

// cutPowerAfterAnswers turns some or all correct replicas off within 0.1 ms of about every eighth answer.
func (w *world) cutPowerAfterAnswers(r *rand.Rand) {
	p := w.plan
	var seen int
	var restoredAt int64
	var poll func()
	poll = func() {
		if w.now > p.End*3/4 {
			return
		}
		w.after(100, poll)

		justAnswered := w.clients[0].answered > seen
		seen = w.clients[0].answered
		if !justAnswered || w.now < restoredAt || r.IntN(8) > 0 {
			return
		}

		all := r.IntN(3) > 0
		for _, h := range w.hosts[:p.N] {
			if h.liar == nil && !h.down && (all || r.IntN(2) == 0) {
				length := pick(r, millisecond, 20*millisecond, 20*millisecond, min(p.End/5, 2*int64(p.Timeout)*tick))
				h.cutPower(&Fault{Kind: Reboot})
				w.after(length, h.endOutage)
				restoredAt = max(restoredAt, w.now+length)
			}
		}
	}
	w.at(millisecond, poll)
}
