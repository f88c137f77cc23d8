package sim

import (
	"testing"

	"github.com/pbft-go/pbft/internal/longtest"
	"github.com/pbft-go/pbft/server/message"
)

// lightlyLoaded returns a world of n replicas, whose only client sends about ten requests per second.
func lightlyLoaded(n int, faults ...Fault) *world {
	return withDefaults(n, 10*millisecond, func(p *Plan) {
		p.Clients, p.Faults = []ClientPlan{steady(ModeStream)}, faults
		p.Clients[0].Pause = 100 * millisecond
	})
}

// failoverBytes returns the number of bytes that n replicas exchange between the death of their primary and the first
// answer in the next view.
func failoverBytes(t *testing.T, n int) (total int) {
	const death = 3 * oneSecond
	w, answered := lightlyLoaded(n, Fault{Kind: Stop, At: death, Nodes: []int{0}}), 1<<30
	w.at(death+oneSecond, func() { answered = w.clients[0].answered })
	w.net.drop = func(_, to int, m message.Message) bool {
		if size, _ := sizeOf(m); w.now > death && to != 0 {
			total += size
		}
		w.done = w.done || w.clients[0].answered > answered
		return false
	}
	w.runUntil(t, death+4*oneSecond)
	if w.clients[0].answered <= answered {
		t.Errorf("%d replicas did not replace their dead primary within 4 s", n)
	}
	return total
}

func TestTheTrafficOfAFailoverGrowsAtMostQuadratically(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	const few, many = 13, 31
	small, large := failoverBytes(t, few), failoverBytes(t, many)
	t.Logf("%d replicas sent %d bytes, and %d sent %d", few, small, many, large)
	if limit := small * many * many / (few * few); large > limit {
		t.Errorf("%d replicas sent %d bytes, want at most %d", many, large, limit)
	}
}

// The backups of a large cluster probe each other less often, but must still tell a slow primary from a slow network.
func TestALargeClusterBlamesThePrimaryOnlyForItsOwnDelay(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	const n = 31
	for _, slowed := range []int{1, n} {
		w := lightlyLoaded(n)
		w.at(2*oneSecond, func() {
			for i := range slowed {
				w.net.lag[i] = 200 * millisecond
			}
		})
		w.runUntil(t, 12*oneSecond)
		if replaced := w.causes() != "[]"; replaced != (slowed == 1) {
			t.Errorf("with %d of %d replicas slowed down, the view changes were %s", slowed, n, w.causes())
		}
	}
}
