package sim

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

const mbit = 125_000 // This is one Mbit/s, in bytes per second.

// withLinks returns a fault-free world whose replicas have links of the given rates, in Mbit/s.
func withLinks(rates []int64, retry int64, clients ...ClientPlan) *world {
	w := withDefaults(len(rates), 25*millisecond, func(p *Plan) {
		p.Application, p.StateBytes, p.Clients = "kv", 4<<20, clients
		p.Net.Rate, p.Retry = mbit, retry
	})
	for i, rate := range rates {
		w.net.up[i].rate, w.net.down[i].rate = rate*mbit, rate*mbit
	}
	return w
}

func putting(size, window int) ClientPlan {
	return ClientPlan{Mode: ModeStream, Group: 1, Requests: 1 << 20, OpBytes: size, Window: window, Pause: 8000}
}

// In these runs nobody is faulty and nothing is lost. One client puts large values, and another sends small requests.
func TestLoadAloneCausesNoViewChanges(t *testing.T) {
	longtest.Slow(t)
	equal := func(n int, rate int64) []int64 { return slices.Repeat([]int64{rate}, n) }
	unequal := []int64{50, 50, 50, 50, 5, 5, 5}
	for _, c := range []struct {
		mbit         []int64
		size, window int
		retry        int64
		least        float64 // least is the minimum share of what the slowest needed link allows.
	}{
		{equal(4, 20), 1000 << 10, 3, oneSecond, 0.8},
		{equal(4, 20), 1000 << 10, 3, 8 * oneSecond, 0.8},
		{equal(7, 20), 1000 << 10, 3, oneSecond, 0.8},
		{equal(13, 20), 1000 << 10, 3, oneSecond, 0.8},
		{equal(4, 10), 1000 << 10, 1, 8 * oneSecond, 0.7}, // The uplink is idle while the client sends its next value.
		{unequal, 16 << 10, 128, oneSecond, 0.4},          // The client's own retries take half of the slow links.
		{unequal, 16 << 10, 128, 8 * oneSecond, 0.7},
		{unequal, 1000 << 10, 3, 8 * oneSecond, 0.85},
	} {
		t.Run(fmt.Sprint(c.mbit, c.size, c.retry), func(t *testing.T) {
			light := steady(ModeStream)
			light.Pause = 5000
			w := withLinks(c.mbit, c.retry, light, putting(c.size, c.window))
			const end = 60 * oneSecond
			heavy, wait := w.rate(10*oneSecond, end, 1), w.longestWait(0, 0)
			w.runUntil(t, end)
			limit := min(c.mbit[0]*mbit/int64(len(c.mbit)-1), slices.Min(c.mbit)*mbit)
			share := heavy() * float64(c.size) / float64(limit)
			t.Logf("share %.2f, longest wait %s", share, us(*wait))
			// With f faulty backups, a single accusation would be enough for a view change.
			if accused := w.cover["event: primary accused"]; accused > 0 || share < c.least {
				t.Errorf("L10: %d accusations %s and %.2f of the link, want none and %.2f", accused, w.causes(), share, c.least)
			}
			if most := 4*oneSecond + 2*int64(c.size)*oneSecond/limit; *wait > most {
				t.Errorf("L10: a small request waited for %s, want at most %s", us(*wait), us(most))
			}
		})
	}
}

func TestL7TwoClientsGetTheSameNumberOfBytes(t *testing.T) {
	longtest.Slow(t)
	const size, end = 16 << 10, 40 * oneSecond
	for _, factor := range []int{1, 8} {
		w := withLinks([]int64{20, 20, 20, 20}, 8*oneSecond, putting(size, 64), putting(factor*size, 64/factor))
		first, second := w.rate(10*oneSecond, end, 0), w.rate(10*oneSecond, end, 1)
		w.runUntil(t, end)
		ratio := second() * float64(factor) / first()
		t.Logf("ratio %.2f", ratio)
		if ratio < 0.9 || ratio > 1.1 {
			t.Errorf("L7: a client with %d times the size of values got %.2f times the bytes", factor, ratio)
		}
	}
}

func TestL10ASmallRequestOvertakesABurst(t *testing.T) {
	t.Parallel()
	burst := putting(16<<10, 256)
	burst.Pause = 100
	w := withLinks([]int64{10, 10, 10, 10}, 8*oneSecond, steady(ModeStream), burst)
	wait := w.longestWait(0, 0)
	w.runUntil(t, 10*oneSecond)
	if *wait > 1500*millisecond {
		t.Errorf("L10 at %s: a small request waited for %s", us(w.now), us(*wait))
	}
}

// The backup admits the whole burst before it can measure a queue, so the primary must not drop any of it.
func TestL10ABurstThroughABackupCausesNoAccusation(t *testing.T) {
	longtest.Slow(t)
	for _, size := range []int{16 << 10, 1000 << 10} {
		w := withLinks([]int64{20, 20, 20, 20}, oneSecond, manual, manual, manual)
		backup := w.hosts[1]
		w.at(2*oneSecond, func() {
			for i := range uint64(10 << 20 / size) {
				c := w.clients[i%3]
				backup.submit(c.signed(c.name, 1, i, size), consensus.Source{Alone: true})
			}
		})
		w.runUntil(t, 20*oneSecond)
		accused, left := w.cover["event: primary accused"], backup.core.Info().Pending
		if accused > 0 || left > 0 || w.net.up[0].passed < 3*9<<20 {
			t.Errorf("L10: values of %d bytes caused %d accusations, and %d are left\n%s", size, accused, left, w.cover)
		}
	}
}

func TestL9AnOperationThatOutlastsTheTimeoutCausesNoAccusation(t *testing.T) {
	t.Parallel()
	w := withDefaults(4, 25*millisecond, func(p *Plan) {
		p.Exec, p.Clients = 5*oneSecond, []ClientPlan{steady(ModeUnary)}
	})
	w.runWithStallsUntil(t, 30*oneSecond)
	if accused := w.cover["event: primary accused"]; accused > 0 || w.clients[0].answered == 0 {
		t.Errorf("L9: there were %d accusations %s and %d answers", accused, w.causes(), w.clients[0].answered)
	}
}
