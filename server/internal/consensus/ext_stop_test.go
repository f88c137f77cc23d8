package consensus

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

func TestAPrimaryPausesOnlyWhileStoppingReplicasLeaveNoQuorum(t *testing.T) {
	l := newLab(t, 4, 0, nil)
	proposes := func() bool {
		l.probe.due = true
		l.do(Input{Kind: InFlush})
		return l.lastProposed > 0
	}

	l.hear(1, &message.Status{Status: message.Normal, Stopping: true})
	l.hear(2, &message.Status{Status: message.Normal, Stopping: true})
	if proposes() {
		t.Error("the primary has proposed a batch although two of four replicas are stopping")
	}

	l.hear(2, &message.Status{Status: message.Starting})
	if !proposes() {
		t.Error("one replica that claims to stop has kept the primary from proposing")
	}
}

func TestAReplicaWaitsForOpenBatchesOnlyIfItsStopEndsTheQuorum(t *testing.T) {
	l := newLab(t, 4, 1, nil)
	expect := func(want bool, when string) {
		t.Helper()
		if got := l.Info().MayStop; got != want {
			t.Errorf("MayStop is %t %s", got, when)
		}
	}
	hear := func(status message.Status, peers ...int) {
		status.Status = message.Normal
		status.SeenStopping = true
		for _, peer := range peers {
			l.hear(peer, &status)
		}
	}

	hear(message.Status{}, 0, 2, 3)
	l.do(Input{Kind: InStop})
	expect(false, "before the peers have answered")

	hear(message.Status{Accepted: []uint64{7}}, 0, 2, 3)
	expect(true, "while a quorum stays")

	hear(message.Status{Stopping: true}, 3)
	expect(false, "while the last quorum has a batch under way")

	l.commit(1, l.batch(1, "a", 0))
	hear(message.Status{LastCommitted: 1, LastExecuted: 1, Stopping: true}, 0, 2, 3)
	expect(true, "once all have executed the same batches")
}
