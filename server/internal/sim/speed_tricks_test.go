package sim

import (
	"math/rand/v2"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// A trick is something that a client does in the hope of deposing a correct primary.
type trick struct {
	name string
	play func(trickster)
}

// drawTrick draws one of the tricks of speed_numbers_test.go and speed_skipped_test.go, with its sizes and intervals.
func drawTrick(r *rand.Rand) trick {
	size, interval := pick(r, 3000, 3800, 5000, 20<<10), between(r, 4, 40)*millisecond
	upload, pause := pick(r, 20<<10, 100<<10, 200<<10), between(r, 100, 600)*millisecond
	return pick(r,
		trick{"undercuts", undercuts(pick(r, 1, 3), size, interval)},
		trick{"descends", descends(size, interval)},
		trick{"shuffles", shuffles},
		trick{"trickles", trickles(3 * millisecond)},
		trick{"disguises", disguises},
		trick{"skips a high number", skipsAHighNumber},
		trick{"overdraws beyond the quota", overdrawsBeyondTheQuota},
		trick{"queues beyond the quota", queuesBeyondTheQuota},
		trick{"overdraws while revoked", overdrawsWhileRevoked},
		trick{"uploads while revoked", uploadsWhileRevoked},
		trick{"uploads under a retired id", uploadsUnderARetiredID},
		trick{"expires its uploads", expiresItsUploads(upload, pause, r.IntN(2) == 0)},
		trick{"overtakes its uploads", overtakesItsUploads},
		trick{"repeats first numbers", repeatsFirstNumbers},
		trick{"overreaches as a holder", overreachesAsAHolder},
		trick{"churns its ids", churns(interval)},
		trick{"churns its ids", churns(2 * interval)},
	)
}

// churns keeps moving on to new ids, whether or not it has retired the old ones, and now and then leaps far ahead with
// their numbers. Execution thus skips many of its groups, and finds many others expired.
func churns(interval int64) func(trickster) {
	return func(x trickster) {
		r := x.w.rnd
		oldest, base := 0, uint64(0)
		x.counting(interval, func(n uint64) {
			send := pick(r, x.toPrimary, x.toPrimary, x.viaLiar, x.viaBackups)
			id := max(oldest+r.IntN(4)-1, 0)

			switch r.IntN(20) {
			case 0:
				x.atOnce(x.retirement(oldest))
				oldest++
			case 1:
				send(id, base+farAhead, 10)
			case 2:
				base += farAhead
			case 3:
				x.atOnce(x.pair(id, base+n-1, base+n, 20<<10))
			default:
				send(id, base+n+r.Uint64N(20), pick(r, 10, 10, 3000, 5000, 20<<10))
			}
		})
	}
}

// TestTrickSeeds draws the links, other clients' floods, a quota of ids, and up to two tricks that a client plays with
// the help of a faulty backup. The primary is correct, so it must keep its view (L9).
func TestTrickSeeds(t *testing.T) {
	longtest.Slow(t)
	eachSeed(t, longtest.Pick[uint64](16, 100), func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 0))
		rate, floods, ids := pick[int64](r, 5, 10, 20), pick(r, 0, 0, 1, 6), pick[uint32](r, 1, 2, 3, usualIDs)
		t.Logf("%d Mbit/s, %d floods, %d ids", rate, floods, ids)

		plan := withIDs(ids, func(p *Plan) {
			p.Seed, p.Application, p.StateBytes, p.Net.Rate = seed, "kv", 4<<20, rate*mbit
			for range floods {
				p.Clients = append(p.Clients, putting(pick(r, 3<<10, 16<<10), 8))
			}
		})
		wantTrickFails(t, plan, func(x trickster) {
			for range 1 + r.IntN(2) {
				next, delay := drawTrick(r), between(r, 0, 2*oneSecond)
				t.Logf("after %s, the client %s", us(delay), next.name)
				x.w.after(delay, func() { next.play(x) })
			}
		}, 12)
	})
}
