package replica_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

func (l *epochLab) awaitReady(which ...int) {
	l.t.Helper()
	l.await(fmt.Sprint("the replicas ", which, " are ready"), func() bool {
		return !slices.ContainsFunc(which, func(i int) bool { return l.replicas[i].Backend().Ready() != nil })
	})
}

// The links stay up and the replicas keep saying that they vote, so only the outcome shows the fault.
func TestReplicasThatExecuteNothingAreUnreadyUntilTheyRecover(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newEpochLab(t, "")
		l.start(0, 1, 2, 3)
		l.wantAnswer("put a 1")
		l.awaitReady(0, 1, 2, 3)

		l.pass(func(_ int, in *consensus.Input) bool { return in.Kind != consensus.InMessage || in.From < 2 })
		time.Sleep(time.Minute)
		l.awaitReady(0, 1, 2, 3) // An idle cluster shows nothing, and the probes cause no write.

		if l.submit("put a 2") == nil {
			t.Fatal("a write succeeded without a quorum")
		}
		for i := range 4 {
			if err := l.replicas[i].Backend().Ready(); err == nil {
				t.Errorf("replica %d is ready, although nothing has been executed for %s", i, patience)
			}
		}
		if err := l.replicas[0].Backend().Ready(); !strings.Contains(fmt.Sprint(err), "has executed nothing") {
			t.Errorf("the primary's reason is %v, want that it has executed nothing", err)
		}

		// Load balancers send no further requests, so those that are waiting must be enough.
		l.pass(nil)
		l.awaitReady(0, 1, 2, 3)
	})
}

func TestAReplicaThatVotesWithoutAStateIsUnready(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := labWithBalance(t, 1)
		l.replicas[3].Publish(consensus.Info{Status: message.Normal, NeedsState: true, Peers: l.info(3).Peers})
		if err := l.replicas[3].Backend().Ready(); !strings.Contains(fmt.Sprint(err), "gives it a state") {
			t.Errorf("the reason is %v, want that the replica needs a state", err)
		}
	})
}

func (l *epochLab) setDisksFull(full bool, which ...int) {
	for _, i := range which {
		testhook.SetDiskFull(l.file.ReplicaDir(i), full)
	}
	time.Sleep(2 * time.Second)
}

func TestLowDisksStopWritesButNeitherAdministratorsNorThePrimary(t *testing.T) {
	for name, low := range map[string][]int{"two backups": {2, 3}, "the primary and a backup": {0, 3}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				l := labWithBalance(t, 1)
				l.setDisksFull(true, low[1])
				l.wantAnswer("put a 1")

				l.setDisksFull(true, low[0])
				executed := l.info(1).LastExecuted
				if err := l.submit("put a 2"); !strings.Contains(fmt.Sprint(err), "(the replicas say: the cluster refuses") {
					t.Errorf("a write got %v, want the reason for the refusal", err)
				}
				if info := l.info(1); info.View != 0 || info.LastExecuted != executed {
					t.Errorf("the refusals have changed the primary, or caused batches:%s", l)
				}
				l.awaitReady(1)

				l.change(func(c *config.Config) { c.MaxClients++ })
				l.awaitVotes(1, 0, 1, 2, 3)

				l.setDisksFull(false, low[0])
				l.wantAnswer("put a 3")
			})
		})
	}
}
