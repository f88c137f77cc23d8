package consensus

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A faulty primary leaves one replica out and votes for no checkpoint. The window stays full until that replica has
// fetched all the bodies.
func TestSection6_6_AFullWindowOpensSoon(t *testing.T) {
	c := newCluster(t, 4, func(c *Config) {
		c.Window, c.Interval, c.WindowBytes, c.StatusBudget, c.Pipeline = 128, 32, 16<<20, 1<<16, 64
	})
	next := func() {
		c.queue = slices.DeleteFunc(c.queue, func(e envelope) bool {
			switch e.msg.(type) {
			case *message.PrePrepare, *message.Body:
				return e.from == 0 && e.to == 3
			case *message.Checkpoint, *message.StableCertificate, *message.ViewChange, *message.NewView:
				return e.from == 0
			}
			return false
		})
		if len(c.queue) > 0 {
			c.deliver(0)
		} else {
			c.ticks(1)
		}
	}
	for k := uint64(0); c.nodes[1].lastExec < c.nodes[1].h+128; next() {
		if len(c.queue) == 0 {
			k++
			r := request.Request{
				Number: k, Kind: request.KindOperation, Op: make([]byte, 60_000), ClientTime: request.NoClientTime,
			}
			g, err := request.ParseGroup(
				(&request.Group{Client: "liar", Session: 7, Requests: []request.Request{r}}).Append(nil))
			if err != nil {
				t.Fatal(err)
			}
			c.nodes[0].step(Input{Kind: InRequest, Group: g})
			c.nodes[0].flush()
		}
		if c.tick > 3000 {
			t.Fatal("the window did not fill up")
		}
	}
	begin := c.tick
	for i := 1; i < 4; i++ {
		c.request(i, Source{Retry: true}, "a", 1)
	}
	for c.nodes[1].done["a#1"] == 0 {
		next()
		if c.tick > begin+30_000 {
			c.dump()
			t.Fatal("ordering has stopped")
		}
	}
	if took := c.tick - begin; took > 2*c.nodes[1].Replica.c.Timeout {
		t.Errorf("the request took %d ticks, want at most two timeouts", took)
	}
}
