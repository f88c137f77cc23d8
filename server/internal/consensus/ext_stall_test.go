package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// pass lets time pass, and delivers the messages that lose does not select.
func (c *cluster) pass(ticks uint64, lose func(envelope) bool) {
	for range ticks {
		c.ticks(1)
		for len(c.queue) > 0 {
			if lose != nil && lose(c.queue[0]) {
				c.queue = c.queue[1:]
				continue
			}
			c.deliver(0)
		}
	}
}

func allButStatus(e envelope) bool {
	_, status := e.msg.(*message.Status)
	return !status
}

func TestAWatchedRequestThatWaitsForFiveTimeoutsIsAStall(t *testing.T) {
	c := newCluster(t, 4, nil)
	backup := c.nodes[1]
	limit := 5 * backup.Replica.c.Timeout

	c.pass(2*limit, allButStatus)
	c.request(1, Source{Alone: true}, "alice", 1)
	c.pass(limit-1, allButStatus)
	if got := backup.Info().StalledFor; got != 0 {
		t.Fatalf("before the limit, the replica has stalled for %d ticks", got)
	}

	c.pass(3, allButStatus)
	if got := backup.Info().StalledFor; got < limit || !c.nodes[2].peerSaysStalled(c, 1) {
		t.Fatalf("after the limit of %d ticks, the replica reports a stall of %d, or hides it from its peers", limit, got)
	}

	c.pass(20*limit, nil)
	if info := backup.Info(); info.LastExecuted == 0 || info.StalledFor != 0 {
		t.Errorf("once the network works, the replica has executed %d and stalled for %d", info.LastExecuted, info.StalledFor)
	}
}

// peerSaysStalled reports what a peer's next Status says.
func (n *node) peerSaysStalled(c *cluster, peer int) bool {
	c.pass(n.Replica.c.SyncInterval, allButStatus)
	return n.Info().Peers[peer].Stalled
}

func TestACommittedBatchThatIsNotExecutedIsAStall(t *testing.T) {
	c := newCluster(t, 4, nil)
	c.nodes[3].stuck = true
	c.request(0, Source{}, "alice", 1)
	c.pass(6*c.nodes[3].Replica.c.Timeout, nil)

	for i, n := range c.nodes {
		if stalled := n.Info().StalledFor > 0; stalled != n.stuck {
			t.Errorf("replica %d reports a stall: %t, want %t", i, stalled, n.stuck)
		}
	}
}

func TestAReplicaThatVotesWithoutAStateSaysSoAtOnce(t *testing.T) {
	stable := Record{Kind: RecStable, N: 64, Certificate: &message.Certificate{Votes: []message.Checkpoint{{N: 64}}}}
	s := startWith(t, func(c *Config) { c.Invited = true }, Restored{}, stable, Record{Kind: RecJoined})
	s.hear(message.Status{Status: message.Normal}, 0, 2)

	told := s.step(Input{Kind: InConnected, From: 3})[0].Msg.(*message.Status)
	if info := s.Info(); info.Status != message.Normal || !info.NeedsState || !told.Stalled {
		t.Errorf("the replica is %s, needs a state: %t, tells its peers: %t", info.Status, info.NeedsState, told.Stalled)
	}
}

func TestOneLiarCanNeitherCauseNorHideAClocksLead(t *testing.T) {
	const now, hour = int64(1e15), int64(3600e6)
	for name, tt := range map[string]struct{ correct, liar, want int64 }{
		"a correct clock":              {correct: now, liar: now, want: 0},
		"a liar reports an early time": {correct: now, liar: 1, want: 0},
		"a fast clock":                 {correct: now - hour, liar: now - hour, want: hour},
		"a liar agrees with it":        {correct: now - hour, liar: now, want: hour},
	} {
		s := startWith(t, nil, Restored{})
		s.step(Input{Kind: InTick, Tick: 100, WallUS: now})
		s.hear(message.Status{WallUS: tt.correct}, 0, 2)
		s.hear(message.Status{WallUS: tt.liar}, 3)
		if got := s.Info().ClockLeadUS; got != tt.want {
			t.Errorf("%s: the lead is %d µs, want %d", name, got, tt.want)
		}
	}
}

// The state shows nothing of a barrier, or of a client that has been forgotten since. A backup would relay such a
// request again, but the primary believes that it is under way.
func TestAPrimaryDoesNotWaitForWhatItProposedInTheBatchesOfAFetchedState(t *testing.T) {
	c := newCluster(t, 4, nil)
	primary := c.nodes[0]
	c.request(0, Source{}, "alice", 1)
	c.pass(2, allButStatus)
	if primary.lastProposed != 1 {
		t.Fatalf("the primary has proposed %d batches, want 1", primary.lastProposed)
	}

	primary.step(Input{Kind: InStateInstalled, State: &message.State{N: 1}, Executed: &Executed{}})
	if info := primary.Info(); info.LastExecuted != 1 || info.Pending != 0 {
		t.Errorf("after batch %d, %d requests are pending, want none after batch 1", info.LastExecuted, info.Pending)
	}
}
