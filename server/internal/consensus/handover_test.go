package consensus

import (
	"fmt"
	"testing"
)

// In a busy cluster, one backup watches more groups than it relays again at one time. Any group that never reached
// the new primary would appear to be starved.
func TestSection7_2_ANewPrimaryReceivesAllWatchedRequests(t *testing.T) {
	c := newCluster(t, 4, func(c *Config) { c.MaxPending, c.MaxPendingBytes = 8000, 8<<20 })
	c.nodes[0].stopped = true
	for x := range uint64(1000) {
		c.request(3, Source{Alone: true}, fmt.Sprint("v", x), 1)
	}
	c.request(1, Source{Alone: true}, "w", 1)
	for at := uint64(0); c.nodes[3].pend.watched.Len() > 0; {
		if len(c.queue) > 0 {
			c.deliver(0)
			continue
		}
		c.ticks(1)
		if c.tick > 20*c.nodes[1].Replica.c.Timeout {
			c.dump()
			t.Fatalf("%d requests are still waiting", c.nodes[3].pend.watched.Len())
		}
		if c.tick > at+4 && c.nodes[1].view > 0 {
			at = c.tick
			c.request(int(c.nodes[1].view)%4, Source{}, "others", at)
		}
	}
	if v := c.nodes[1].view; v != 1 {
		t.Errorf("the view is %d, although nothing was wrong with view 1", v)
	}
}
