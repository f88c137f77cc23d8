package replica_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/server/statemachine"
)

// wantRunning checks that replicas do not stop by themselves in the time that they need to meet each other.
func (l *epochLab) wantRunning(which ...int) {
	l.t.Helper()
	time.Sleep(5 * time.Second) // The clock is simulated.
	for _, i := range which {
		select {
		case <-l.runs[i].done:
			l.t.Fatalf("replica %d has stopped: %v", i, l.runs[i].err)
		default:
		}
	}
}

// startWithATypo starts replica 3 with a wrong agreed value, and checks that it halts and names the value.
func (l *epochLab) startWithATypo() {
	l.t.Helper()
	mistyped := *l.file
	mistyped.MaxClients++
	l.startWith(&mistyped, 3)

	got := fmt.Sprint(l.awaitEnd(3))
	if !strings.Contains(got, "2 replicas use another configuration") || !strings.Contains(got, "max_clients") {
		l.t.Errorf("replica 3 stopped with %q, want an error that names max_clients", got)
	}
}

func TestEmptyReplicasWithFilesOfDifferentAgesDoNotHaltEachOther(t *testing.T) {
	for name, forbidFounding := range map[string]func(*epochLab, *config.Config){
		"they have no marks": func(*epochLab, *config.Config) {},
		"their file says that the cluster exists": func(l *epochLab, file *config.Config) {
			l.mark(1, 2)
			file.ClusterState = config.Existing
		},
		"they keep their data in memory": func(_ *epochLab, file *config.Config) {
			file.Durability, file.ClusterState = config.Memory, config.Existing
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				l := labWithBalance(t, 1)
				l.change(func(c *config.Config) { c.MaxClients++ })
				l.awaitVotes(1, 0, 1, 2, 3)

				l.stop(3)
				l.loseDisks(0, 1, 2)
				newer := *l.present
				forbidFounding(l, &newer)
				l.start(0)
				l.startWith(&newer, 1, 2)
				l.wantRunning(0, 1, 2)

				l.start(3)
				l.await("the replica with the old file has learnt the epoch", func() bool { return l.info(0).Epoch == 1 })
			})
		})
	}
}

func TestEmptyReplicasDoNotHaltOneThatMissedAChange(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := labWithBalance(t, 1)
		l.stop(3)
		l.change(func(c *config.Config) { c.MaxClients++ })
		l.awaitVotes(1, 0, 1, 2)

		l.stop(2)
		l.loseDisks(0, 1)
		l.startWith(l.present, 0, 1)
		l.start(3)
		l.wantRunning(0, 1, 3)

		l.start(2)
		l.await("the replica that missed the change has learnt the epoch", func() bool { return l.info(3).Epoch == 1 })
	})
}

// sealWithoutReplica3 stops the cluster, seals it on the other replicas, and returns the file from before the seal.
func (l *epochLab) sealWithoutReplica3() *config.Config {
	l.t.Helper()
	before := l.file
	l.stop(0, 1, 2, 3)
	l.app = func(int) statemachine.StateMachine { return nil }
	l.seal(1, map[int]int{0: 0, 1: 0, 2: 0}, rollBackAt(time.Now()))
	return before
}

func TestEmptyReplicasWithFilesFromBeforeASealDoNotHaltASealedOne(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := labWithBalance(t, 1)
		stale := *l.sealWithoutReplica3()
		stale.DataDir = t.TempDir()
		l.startWith(&stale, 2, 3)
		l.start(0)
		l.wantRunning(0)
	})
}

func TestAReplicaThatMissedASealHaltsEvenIfItsPeersStartedEmpty(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := labWithBalance(t, 1)
		stale := l.sealWithoutReplica3()
		l.loseDisks(1)
		l.start(0, 1)
		l.startWith(stale, 3)
		if got := fmt.Sprint(l.awaitEnd(3)); !strings.Contains(got, "recover finish --fetch") {
			t.Errorf("replica 3 stopped with %q, want advice on joining the sealed cluster", got)
		}
	})
}

func TestAReplicaThatHasFinishedASealAloneIsToldHowToReturn(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := labWithBalance(t, 1)
		old := l.sealWithoutReplica3()
		l.startWith(old, 1, 2, 3)
		l.start(0)
		got := fmt.Sprint(l.awaitEnd(0))
		if !strings.Contains(got, "given it up") || strings.Contains(got, "--fetch") {
			t.Fatalf("replica 0 stopped with %q, want the way back to the old cluster", got)
		}

		emptied := *old
		emptied.DataDir = t.TempDir()
		l.startWith(&emptied, 0)
		l.await("replica 0 has caught up", func() bool { return l.info(0).LastExecuted >= max(l.info(1).LastExecuted, 1) })
	})
}

func TestAFounderWithAWrongValueHalts(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newEpochLab(t, "")
		l.start(0, 1) // They are too few to found the cluster, so they stay empty.
		l.startWithATypo()
	})
}

func TestAnEmptyReplicaWithAWrongValueHaltsBesidePeersWithData(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := labWithBalance(t, 1)
		l.stop(0, 1, 2)
		l.loseDisks(3)

		existing := *l.file
		existing.ClusterState = config.Existing
		l.startWith(&existing, 0, 1, 2)
		l.startWithATypo()
	})
}
