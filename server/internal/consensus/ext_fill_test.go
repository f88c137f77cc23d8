package consensus

import (
	"slices"
	"testing"
)

// want asks all replicas for the checkpoint at n, or for the next one if n is 0.
func (c *cluster) want(n uint64) {
	for _, nd := range c.nodes {
		if !nd.stopped {
			nd.step(Input{Kind: InWantCheckpoint, N: n})
			nd.flush()
		}
	}
}

func (c *cluster) stableAt(n uint64) func() bool {
	return func() bool {
		return !slices.ContainsFunc(c.nodes, func(nd *node) bool { return !nd.stopped && nd.h != n })
	}
}

func TestSection4_9_AnIdleClusterMakesACheckpointWhenItIsWanted(t *testing.T) {
	c := newCluster(t, 4, nil)
	c.request(0, Source{}, "a", 1)
	c.settle("the request", func() bool { return c.nodes[3].lastExec == 1 })
	for _, nd := range c.nodes {
		if got := nd.CoveringCheckpoint(); got != 4 {
			t.Errorf("after batch 1, CoveringCheckpoint() = %d, want 4", got)
		}
	}
	c.want(0)
	c.settle("checkpoint 4", c.stableAt(4))
	if got := c.nodes[0].CoveringCheckpoint(); got != 4 {
		t.Errorf("CoveringCheckpoint() = %d, want the stable checkpoint 4", got)
	}
	c.want(0)
	c.drain()
	if n := c.nodes[0].lastProposed; n != 4 {
		t.Errorf("batch %d was proposed although checkpoint 4 covers all batches", n)
	}
}

func TestSection4_9_ARequestedCheckpointIsMadeAtMostOnceASecond(t *testing.T) {
	c := newCluster(t, 4, nil)
	c.want(8)
	c.settle("checkpoint 8", c.stableAt(8))
	c.want(1 << 60) // This yields at most a window of empty batches.
	if n := c.nodes[0].lastProposed; n != 8 {
		t.Errorf("the primary proposed up to batch %d, want 8 because less than a second has passed", n)
	}
	c.ticks(101)
	c.want(1 << 60)
	c.settle("the end of the window", c.stableAt(24))
	c.ticks(300)
	if n := c.nodes[0].lastProposed; n != 24 {
		t.Errorf("empty batches continued up to %d, want them to stop at 24", n)
	}
}

func TestSection4_9_TheNextPrimaryMakesTheCheckpoint(t *testing.T) {
	c := newCluster(t, 4, nil)
	c.nodes[0].stopped = true
	c.request(1, Source{Alone: true}, "a", 1)
	c.settle("view 1", func() bool { return c.nodes[1].lastExec > 0 })
	c.want(0)
	c.settle("checkpoint 4", c.stableAt(4))
}
