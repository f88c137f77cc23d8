package replica_test

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/statemachine"
)

// With shortEpochs, boundaryLab ends its first epoch at firstBoundary, and endEpochWithAddition ends
// the second one at secondBoundary.
const (
	firstBoundary  = 20
	secondBoundary = 40
)

// lateBug is an adder that also writes its mark, but only in the last checkpoint interval of the second epoch. Replicas
// with different marks therefore first disagree at the boundary.
type lateBug struct {
	adder
	mark int
}

func (a *lateBug) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	a.adder.Apply(b, st, r)
	if a.mark != 0 && b.N > secondBoundary-4 && b.N <= secondBoundary {
		st.Put([]byte("mark"), []byte(strconv.Itoa(a.mark)))
	}
}

// boundaryLab returns a running lab in its second epoch, whose counter is 2.
func boundaryLab(t *testing.T, marks ...int) *epochLab {
	l := adderLab(t, func(i int) statemachine.StateMachine { return &lateBug{adder{step: 1}, marks[i]} })
	l.count(0, 1)
	l.change(func(c *config.Config) { c.MaxClients++ })
	l.awaitVotes(1, everyone...)
	l.count(1, 2)
	return l
}

// endEpochWithAddition orders the next epoch, and arranges for an addition to be executed just before the boundary.
// From then on, inputs must pass the given filter.
func (l *epochLab) endEpochWithAddition(filter func(to int, in *consensus.Input) bool) {
	l.t.Helper()
	// Without checkpoint votes, the window ends one checkpoint before the boundary.
	l.pass(func(_ int, in *consensus.Input) bool {
		_, vote := in.Msg.(*message.Checkpoint)
		return !vote
	})
	l.change(func(c *config.Config) { c.MaxClients++ })
	l.await("the window is full", func() bool { return l.info(0).LastExecuted == secondBoundary-4 })
	submitted := make(chan error)
	go func() { submitted <- l.submit("add") }()
	time.Sleep(100 * time.Millisecond)
	l.pass(filter)
	<-submitted //nolint:errcheck // The answers race with the votes for the boundary.
}

// wantSavedState checks that the state on a stopped replica's disk is the one after batch n.
func (l *epochLab) wantSavedState(i int, n uint64) {
	l.t.Helper()
	var out strings.Builder
	err := replica.Check(l.file.ReplicaDir(i), &out)
	if want := fmt.Sprintf("state: after batch %d,", n); err != nil || !strings.Contains(out.String(), want) {
		l.t.Fatalf("check printed\n%s%v\nwant it to contain %q", &out, err, want)
	}
}

// A crashPoint simulates a crash of a replica at a chosen input, preserving its files as they are at that moment.
type crashPoint struct {
	l       *epochLab
	replica int
	image   string
	reached atomic.Bool
}

func (l *epochLab) crashPoint(i int) *crashPoint {
	return &crashPoint{l: l, replica: i, image: l.t.TempDir()}
}

// passes is a filter for inputs. The replica crashes at the first input for which now is true.
func (c *crashPoint) passes(to int, now bool) bool {
	if to != c.replica {
		return true
	}
	if now && !c.reached.Load() {
		// This pause lets writes in progress finish, but is too short for the idle executor to collect a state.
		time.Sleep(time.Millisecond)
		if err := os.CopyFS(c.image, os.DirFS(c.l.file.ReplicaDir(to))); err != nil {
			c.l.t.Error(err)
		}
		c.reached.Store(true)
	}
	return !c.reached.Load()
}

// await waits for the crash, and leaves the replica stopped.
func (c *crashPoint) await() {
	l := c.l
	l.t.Helper()
	l.await("the crash", c.reached.Load)
	l.stop(c.replica)
	l.pass(nil)
	dir := l.file.ReplicaDir(c.replica)
	if err := os.RemoveAll(dir); err != nil {
		l.t.Fatal(err)
	}
	if err := os.CopyFS(dir, os.DirFS(c.image)); err != nil {
		l.t.Fatal(err)
	}
}

// wantRecovery starts replica 3, and checks that the cluster can rely on its state.
func (l *epochLab) wantRecovery() {
	l.t.Helper()
	l.start(3)
	l.awaitVotes(2, everyone...)
	l.await("replica 3 serves", func() bool { return l.replicas[3].Backend().Ready() == nil })
	l.stop(0)
	l.count(3, 8)
	l.await("a checkpoint is stable with the vote of replica 3",
		func() bool { return l.info(3).LowWatermark > secondBoundary })
}

func TestASplitAtTheEndOfAnEpochCanBeSealed(t *testing.T) {
	longtest.Slow(t)
	simulate(t, func(t *testing.T) {
		l := boundaryLab(t, 1, 2, 3, 4)
		l.endEpochWithAddition(nil)
		l.wantSilence(everyone, "checkpoint 40", "pbftd recover seal")
		l.stop(everyone...)
		l.start(everyone...)
		l.wantSilence(everyone, "checkpoint 40", "pbftd recover seal")
		l.stop(everyone...)
		l.wantSavedState(0, firstBoundary)

		l.app = steps(1)
		if s := l.seal(2, ownData, nil); s.Executed != secondBoundary || s.ChangedAt != 0 ||
			s.Lacks != 0 || s.Settings != "" {
			t.Errorf("seal reported %+v, want all batches, and no change", s)
		}
		l.start(everyone...)
		l.wantResult("add", 4)
	})
}

func TestAReplicaThatAloneDiffersAtTheEndOfAnEpochRecoversAfterAStop(t *testing.T) {
	longtest.Slow(t)
	simulate(t, func(t *testing.T) {
		l := boundaryLab(t, 0, 0, 0, 1)
		l.endEpochWithAddition(func(to int, in *consensus.Input) bool {
			return to != 3 || !endsEpoch(in) && in.Kind != consensus.InEpochStart
		})
		l.awaitVotes(2, 0, 1, 2)
		time.Sleep(time.Second)
		l.stop(3)
		l.pass(nil)
		l.wantSavedState(3, firstBoundary)
		l.wantRecovery()
	})
}

func TestACrashBeforeAFetchedStateIsSavedLeavesTheLastCertifiedOne(t *testing.T) {
	longtest.Slow(t)
	simulate(t, func(t *testing.T) {
		l := boundaryLab(t, 0, 0, 0, 1)
		crash := l.crashPoint(3)
		l.endEpochWithAddition(func(to int, in *consensus.Input) bool {
			return crash.passes(to, in.Kind == consensus.InStateInstalled)
		})
		crash.await()
		l.wantSavedState(3, firstBoundary)
		l.wantRecovery()
	})
}

// The replica fetches the state at 4 and answers two more batches, but crashes before saving that state. Its log then
// has a gap, and the only certified state is older than its last answer.
func TestAnswersAboveAFetchedStateAreStillCompared(t *testing.T) {
	longtest.Slow(t)
	simulate(t, func(t *testing.T) {
		l := adderLab(t, steps(1))
		l.count(0, 2)
		// Crashing just before the transfer leaves the same files, and does not race with the save.
		crash := l.crashPoint(3)
		var behind atomic.Bool
		l.pass(func(to int, in *consensus.Input) bool {
			switch in.Msg.(type) {
			case *message.Commit, *message.Committed:
				return to != 3
			}
			return crash.passes(to, behind.Load())
		})
		l.count(2, 6)
		l.await("replica 3 is behind", func() bool { return l.info(3).LowWatermark == 4 })
		behind.Store(true)
		crash.await()
		l.wantSavedState(3, 0)
		// Copy the answers that it would have given after the transfer from a peer.
		if b, err := os.ReadFile(l.logFile(0, "answers.0")); err != nil ||
			os.WriteFile(l.logFile(3, "answers.0"), b, 0o600) != nil {
			t.Fatal("cannot copy the answers", err)
		}

		l.app = steps(10)
		l.start(3)
		time.Sleep(10 * time.Second)
		l.wantSilence([]int{3}, "gives a different answer")
		l.count(6, 8)
		l.await("replica 3 serves", func() bool { return l.replicas[3].Backend().Ready() == nil })
	})
}
