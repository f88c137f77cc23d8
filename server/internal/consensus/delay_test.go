package consensus

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// The primary proposes a batch, and then the network is down for longer than clocks may differ. The primary did
// nothing wrong, so it must keep its view.
func TestSection3_3_Rule7_AnOutageCostsNoView(t *testing.T) {
	longtest.Slow(t)
	for _, seconds := range []int{4, 6, 60, 3600} {
		t.Run(fmt.Sprint(seconds, " s"), func(t *testing.T) {
			c := newCluster(t, 4, nil)
			for i := range c.nodes {
				c.request(i, Source{}, "a", 1)
			}
			for range 100 * seconds {
				c.queue = nil
				c.ticks(1)
			}
			c.settle("the request", func() bool { return c.live(1) })
			if v := c.nodes[1].view; v != 0 {
				t.Errorf("the view is %d, want 0", v)
			}
		})
	}
}

// Every message has the same delay.
func TestSection7_2_LiveAtAnyDelayBelowTheLongestTimeout(t *testing.T) {
	for _, ticks := range []uint64{10, 100, 450, 550, 900} {
		t.Run(fmt.Sprint(ticks, " ticks"), func(t *testing.T) {
			c := newCluster(t, 4, nil)
			for i := range c.nodes {
				c.request(i, Source{}, "a", 1)
			}
			type late struct {
				e  envelope
				at uint64
			}
			var way []late
			for !c.live(1) {
				for _, e := range c.queue {
					way = append(way, late{e, c.tick + ticks})
				}
				c.queue = nil
				if len(way) > 0 && way[0].at <= c.tick {
					c.queue = append(c.queue, way[0].e)
					way = way[1:]
					c.deliver(0)
					continue
				}
				c.ticks(1)
				if c.tick > 300_000 {
					c.dump()
					t.Fatal("nothing was ordered in 3000 seconds")
				}
			}
		})
	}
}
