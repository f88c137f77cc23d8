package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// Four faulty replicas out of thirteen send their large view changes only to the new primary, and a replica's
// budget allows it to pass on only one of them per interval.
func TestSection7_6_LargeViewChangesOfLiarsDelayNobody(t *testing.T) {
	c := newCluster(t, 13, func(c *Config) { c.StatusBudget = 5000 })
	for i := 9; i < 13; i++ {
		c.nodes[i].stopped = true
		m := &message.ViewChange{Replica: message.ReplicaID(i), Incarnation: 1, NewView: 1}
		for k := range 96 {
			m.Q = append(m.Q, message.PQ{N: uint64(k/6) + 1, Digest: crypto.Digest{byte(k%6) + 1, byte(i)}})
		}
		m.Signature = testSigner(c.id, i)(crypto.TagViewChange, m.AppendSigned(nil))
		c.nodes[1].step(Input{Kind: InMessage, From: message.ReplicaID(i), Msg: m})
	}
	c.nodes[0].do(func(r *Replica) { r.suspect(Draining) })
	for i := range 9 {
		c.request(i, Source{Retry: true}, "a", 1)
	}
	c.settle("a request", func() bool { return c.live(1) })
	if nd := c.nodes[2]; nd.view != 1 || c.tick > nd.Replica.c.Timeout/2 {
		t.Errorf("the request was executed in view %d after %d ticks, want view 1 within half a timeout", nd.view, c.tick)
	}
}
