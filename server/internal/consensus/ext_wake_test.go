package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A faulty primary can satisfy the progress timer with batches whose timestamps are from before a timer was due.
func TestSection4_12_BatchesThatFireNoTimersDoNotExcuseThePrimary(t *testing.T) {
	for _, fires := range []bool{false, true} {
		l := newLab(t, 4, 1, func(c *Config) { c.MaxDriftUS, c.Interval, c.Window = TickUS, 32, 64 })
		l.appTimers = Executed{WakeUS: 1, Fired: fires}
		var lines []string
		for n := range uint64(2*fairFactor + 2) {
			l.commit(n+1, message.NewBatch(l.c.id, message.Header{N: n + 1}, nil))
			lines = append(lines, l.ticks(int(l.Replica.c.Timeout)/2)...)
		}
		if got := has(lines, "send all: view-change v1"); got == fires {
			t.Errorf("got fired=%t and suspected=%t, want the primary to be suspected only if no timers fire", fires, got)
		}
	}
}

func TestSection4_12_ThePrimaryProposesOneBatchForADueTimer(t *testing.T) {
	l := newLab(t, 4, 0, func(c *Config) { c.Depth = 3 })
	l.setWake(l.c.wallUS+5*TickUS, false)
	l.wantNone(l.ticks(4), "pre-prepare")
	l.want(l.ticks(1), "send all: pre-prepare v0 n1", "count=0")
	l.wantNone(l.ticks(5), "pre-prepare v0 n2")
}

func TestSection4_12_ARestartedReplicaKnowsItsTimers(t *testing.T) {
	c := testConfig(4, 1)
	y, err := NewRecovery(c, testSigner(c.Cluster, 1), Restored{WakeUS: 77})
	if err != nil {
		t.Fatal(err)
	}
	if got := y.Replica().wake.atUS; got != 77 {
		t.Errorf("the next timer is due at %d, want 77", got)
	}
}
