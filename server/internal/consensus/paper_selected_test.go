package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A faulty primary gives one replica a full batch at nearly every number, and claims in its view change that all of
// them were prepared. The next view therefore selects them, and all other replicas must fetch them from that one
// replica before anything new can be ordered.
func TestSection7_6_ABodyHeldByOneReplicaSpreadsQuickly(t *testing.T) {
	c := newCluster(t, 4, func(c *Config) {
		c.Window, c.Interval, c.WindowBytes, c.StatusBudget = 128, 32, 8<<20, 1<<16
	})
	c.nodes[0].stopped = true
	m := &message.ViewChange{Replica: 0, Incarnation: 1, NewView: 1}
	for n := uint64(1); n <= 120; n++ {
		r := request.Request{
			Number: n, Kind: request.KindOperation, Op: make([]byte, 60_000), ClientTime: request.NoClientTime,
		}
		g, err := request.ParseGroup((&request.Group{Client: "liar", Session: 7, Requests: []request.Request{r}}).Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		b := message.NewBatch(c.id, message.Header{N: n, WallUS: c.wallUS}, []request.GroupView{g})
		c.nodes[2].step(Input{Kind: InMessage, From: 0, Msg: &message.PrePrepare{Batch: b}})
		m.P = append(m.P, message.PQ{N: n, Digest: b.Digest})
	}
	c.nodes[2].flush()
	m.Q = m.P
	m.Signature = testSigner(c.id, 0)(crypto.TagViewChange, m.AppendSigned(nil))
	c.nodes[1].step(Input{Kind: InMessage, From: 0, Msg: m})
	c.nodes[1].flush()
	for i := range 4 {
		c.request(i, Source{Retry: true}, "a", 1)
	}
	c.settle("the request", func() bool { return c.nodes[1].done["a#1"] == 1 })
	if nd := c.nodes[1]; nd.view != 1 || nd.lastExec < 120 || c.tick > 2*nd.Replica.c.Timeout {
		t.Errorf("reached view %d and %d batches after %d ticks, want view 1 and 120 or more within two timeouts",
			nd.view, nd.lastExec, c.tick)
	}
}
