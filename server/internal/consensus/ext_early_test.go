package consensus

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

func withEarlyCommit(c *Config) { c.RulesVersion = rules.EarlyCommitSince }

// deliverAllButCommits empties the queue, and returns the number of Commits that it has dropped.
func (c *cluster) deliverAllButCommits() (dropped int) {
	for len(c.queue) > 0 {
		if _, ok := c.queue[0].msg.(*message.Commit); ok {
			c.queue = slices.Delete(c.queue, 0, 1)
			dropped++
		} else {
			c.deliver(0)
		}
	}
	return dropped
}

func TestSection15_1_OnlyThePreparesOfAllVotersCommitABatch(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*cluster)
		want   int
	}{
		"all voters answer":    {func(*cluster) {}, 1},
		"a voter is down":      {func(c *cluster) { c.nodes[3].stopped = true }, 0},
		"early_commit is off":  {func(c *cluster) { c.nodes[1].Replica.c.ClassicCommit = true }, 0},
		"the rules are older":  {func(c *cluster) { c.nodes[1].Replica.c.RulesVersion-- }, 0},
		"it may be a survivor": {func(c *cluster) { c.nodes[1].ckpt.past.unchecked = 0b1101 }, 0},
	} {
		c := newCluster(t, 4, withEarlyCommit)
		tt.change(c)
		c.request(0, Source{}, "a", 1)
		c.deliverAllButCommits()
		if got := len(c.nodes[1].executed); got != tt.want {
			t.Errorf("%s: replica 1 executed %d batches without Commits, want %d", name, got, tt.want)
		}
	}
}

func TestSection15_4_CommitsWaitForTheNextSyncOrAWholeTick(t *testing.T) {
	const perBatch = 4 * 3
	c := newCluster(t, 4, withEarlyCommit)
	c.ticks(int(c.nodes[0].Replica.c.SyncInterval))
	c.request(0, Source{}, "a", 1) // The first votes cause extra syncs.
	c.deliverAllButCommits()
	c.ticks(2)
	c.deliverAllButCommits()

	c.request(0, Source{}, "a", 2)
	if got := c.deliverAllButCommits(); got != 0 || !c.allDone(2) {
		t.Fatalf("a batch took %d Commits, want it executed without any", got)
	}
	c.request(0, Source{}, "a", 3)
	if got := c.deliverAllButCommits(); got != perBatch {
		t.Errorf("the next batch released %d Commits, want %d", got, perBatch)
	}
	c.ticks(2)
	if got := c.deliverAllButCommits(); got != perBatch {
		t.Errorf("two ticks released %d Commits, want %d", got, perBatch)
	}
}
