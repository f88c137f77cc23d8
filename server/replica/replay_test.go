package replica_test

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// logFile returns the path of a file in a replica's log directory.
func (l *epochLab) logFile(i int, name string) string {
	return filepath.Join(l.file.ReplicaDir(i), "log", name)
}

// The certified state repairs the first answer that changed, but the same program would go on to change the later ones.
// If that happened on one replica after another, those answers would change across the whole cluster.
func TestAFetchedStateMustCoverAllEarlierAnswers(t *testing.T) {
	longtest.Slow(t)
	simulate(t, func(t *testing.T) {
		l := adderLab(t, steps(1))
		l.count(0, 6) // The stable checkpoint is at 4.
		l.crash(3)
		l.app = steps(10)
		l.start(3)
		time.Sleep(5 * time.Second)
		if l.replicas[3].Backend().Accepts() == nil {
			t.Fatalf("replica 3 has executed batches 5 and 6 with another program, but accepts requests:%s", l)
		}
		l.count(6, 8)
		l.await("replica 3 serves", func() bool { return l.replicas[3].Backend().Ready() == nil })
	})
}

// A log that has lost its tail lets the cluster use the same numbers for other batches.
func TestWhatWasSavedForOtherBatchesIsIgnored(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := adderLab(t, steps(1))
		l.count(0, 1)
		l.stop(everyone...)
		data, old := l.file.DataDir, t.TempDir()
		if err := os.CopyFS(old, os.DirFS(data)); err != nil {
			t.Fatal(err)
		}
		l.start(everyone...)
		l.count(1, 3)
		l.stop(everyone...)
		for _, i := range everyone {
			for _, name := range []string{"effects", "answers.0"} {
				l.file.DataDir = data
				newer := l.logFile(i, name)
				l.file.DataDir = old
				if err := os.Rename(newer, l.logFile(i, name)); err != nil {
					t.Fatal(err)
				}
			}
		}
		l.start(everyone...)
		l.wantResult("get", 1)
		l.count(1, 2)
		l.stop(everyone...)

		l.file.DataDir = data // Seal trusts the log, and ignores answers that belong to other batches.
		other := l.logFile(0, "answers.0")
		l.file.DataDir = old
		if b, err := os.ReadFile(l.logFile(0, "answers.0")); err != nil || os.WriteFile(other, b, 0o600) != nil {
			t.Fatal("cannot copy the answers", err)
		}
		l.file.DataDir = data
		if s := l.seal(1, map[int]int{0: 0}, nil); s.ChangedAt != 0 {
			t.Errorf("seal reported %+v, want no change", s)
		}
	})
}

func TestEffectsAreKeptUntilAFetchedStateIsSaved(t *testing.T) {
	longtest.Slow(t)
	simulate(t, func(t *testing.T) {
		l := adderLab(t, steps(1))
		l.count(0, 2)
		l.stop(3)
		l.count(2, 5)
		var installed atomic.Bool
		effects := l.logFile(3, "effects")
		l.pass(func(to int, in *consensus.Input) bool {
			if to == 3 && in.Kind == consensus.InStateInstalled {
				if _, err := os.Stat(effects); err != nil {
					t.Errorf("a restart would replay the old log without its effects: %v", err)
				}
				installed.Store(true)
			}
			switch in.Msg.(type) {
			case *message.Committed, *message.Commit:
				return to != 3 || installed.Load()
			}
			return true
		})
		l.start(3)
		l.await("replica 3 has saved the fetched state", func() bool {
			_, err := os.Stat(effects)
			return installed.Load() && err != nil
		})
	})
}

// With data from a release that kept no fingerprints, the replica's own checkpoint vote is the only check.
func TestAReplayThatContradictsAVoteRecordsNoAnswers(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := adderLab(t, steps(1))
		l.pass(func(_ int, in *consensus.Input) bool {
			_, vote := in.Msg.(*message.Checkpoint)
			return !vote
		})
		l.count(0, 4)
		l.crash(everyone...)
		answers := l.logFile(0, "answers.0")
		if err := os.Remove(answers); err != nil {
			t.Fatal(err)
		}
		l.app = steps(10)
		l.start(0)
		if err := l.awaitEnd(0); err == nil {
			t.Error("the replica ended without an error")
		}
		if b, err := os.ReadFile(answers); err != nil || len(b) > 0 {
			t.Errorf("the wrong program left %d bytes of answers (error %v), want none", len(b), err)
		}
	})
}
