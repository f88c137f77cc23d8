package replica_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/statemachine"
)

// removeMatches deletes the files that match a pattern, of which there must be some.
func removeMatches(pattern string) error {
	names, err := filepath.Glob(pattern)
	if len(names) == 0 {
		return fmt.Errorf("no file matches %s", pattern)
	}
	for _, name := range names {
		err = errors.Join(err, os.RemoveAll(name))
	}
	return err
}

// loseDisks stops replicas and deletes their data.
func (l *epochLab) loseDisks(which ...int) {
	l.t.Helper()
	l.stop(which...)
	for _, i := range which {
		if err := removeMatches(l.file.ReplicaDir(i)); err != nil {
			l.t.Fatal(err)
		}
	}
}

// mark gives replicas the right to found their cluster.
func (l *epochLab) mark(which ...int) {
	l.t.Helper()
	for _, i := range which {
		if err := storage.MarkFounder(l.file.ReplicaDir(i), l.file.Nodes[i].Key); err != nil {
			l.t.Fatal(err)
		}
	}
}

// labWithBalance returns a running cluster that has set the balance to 100 the given number of times.
func labWithBalance(t *testing.T, times int) *epochLab {
	l := newEpochLab(t, shortEpochs)
	l.start(0, 1, 2, 3)
	l.awaitVotes(0, 0, 1, 2, 3)
	for range times {
		l.wantAnswer("put balance 100")
	}
	l.await("replica 3 has executed everything", func() bool { return l.info(3).LastExecuted >= uint64(times) })
	return l
}

func TestEmptyReplicasDoNotFoundTheirClusterAgain(t *testing.T) {
	longtest.Slow(t)
	for name, prepare := range map[string]func(*epochLab){
		"the survivor runs":       func(*epochLab) {},
		"the survivor is stopped": func(l *epochLab) { l.stop(3) },
		"all disks are lost":      func(l *epochLab) { l.loseDisks(0, 1, 2, 3); l.start(0, 1, 2, 3) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				l := labWithBalance(t, 1)
				prepare(l)
				l.loseDisks(0, 1, 2)
				l.start(0, 1, 2)
				if within(5*time.Second, func() bool { return l.info(0).Status == message.Normal }) {
					t.Errorf("an empty replica votes:%s", l)
				}
			})
		})
	}
}

// wantNoVotes checks that running replicas stay out of the ordering.
func (l *epochLab) wantNoVotes(which ...int) {
	l.t.Helper()
	votes := func(i int) bool { return l.info(i).Status == message.Normal }
	if within(5*time.Second, func() bool { return slices.ContainsFunc(which, votes) }) {
		l.t.Errorf("an empty replica votes:%s", l)
	}
}

func TestOneRebuiltHostRejoinsButThreeFoundNothing(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := labWithBalance(t, 1)

		// A single host rejoins as usual.
		l.loseDisks(3)
		l.start(3)
		l.await("replica 3 has rejoined", func() bool { return l.info(3).Status == message.Normal })

		l.stop(3)
		l.loseDisks(0, 1, 2)
		l.start(0, 1, 2)
		l.wantNoVotes(0, 1, 2)
	})
}

func TestAnInterruptedFoundingContinues(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newEpochLab(t, "")
		l.start(0, 1)
		time.Sleep(time.Second)
		l.stop(0, 1)
		l.start(0, 1, 2)
		l.wantAnswer("put a 1")
		l.stop(0, 1, 2)
		l.start(0, 1, 3)
		l.wantAnswer("put a 2")
	})
}

// TestASurvivorKeepsItsState gives three replicas that have lost their data new marks, so that they do begin again.
func TestASurvivorKeepsItsState(t *testing.T) {
	longtest.Slow(t)
	for name, tt := range map[string]struct {
		before, after   int
		running, change bool
	}{
		"it runs":                       {before: 2, after: 9, running: true},
		"the others are behind":         {before: 3, after: 1},
		"the others are far ahead":      {before: 2, after: 30},
		"it has a checkpoint":           {before: 8, after: 30},
		"the others began an epoch":     {before: 6, after: 1, change: true},
		"their epoch began in its past": {before: 30, after: 1, change: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				l := labWithBalance(t, tt.before)
				if !tt.running {
					l.stop(3)
				}
				l.loseDisks(0, 1, 2)
				l.mark(0, 1, 2)
				l.start(0, 1, 2)
				for range tt.after {
					l.wantAnswer("put balance 0")
				}
				if tt.change {
					l.change(func(c *config.Config) { c.MaxClients++ })
					l.awaitVotes(1, 0, 1, 2)
				}
				for range 2 { // A supervisor may start it again.
					if l.runs[3] == nil {
						l.start(3)
					}
					if err := l.awaitEnd(3); !strings.Contains(fmt.Sprint(err), "two histories") {
						t.Fatalf("the survivor stopped with %v, want a report of two histories", err)
					}
				}
				l.stop(0, 1, 2)
				l.app = func(int) statemachine.StateMachine { return nil }
				l.seal(l.info(3).Epoch+1, map[int]int{0: 3, 1: 3, 2: 3, 3: 3}, rollBackAt(time.Now()))
				l.start(0, 1, 2, 3)
				l.wantAnswer("put other 1")
				c := l.client()
				defer c.Close()
				if got, err := c.Submit(t.Context(), []byte("get balance")); !strings.Contains(string(got.Value), "100") {
					t.Errorf("after the seal, the balance is %q (%v), want 100", got.Value, err)
				}
			})
		})
	}
}

func TestAReplicaHaltsWhenItsDirectoryDisappears(t *testing.T) {
	longtest.Slow(t)
	rename := func(path string) error { return os.Rename(path, path+".old") }
	replace := func(path string) error { return errors.Join(rename(path), os.CopyFS(path, os.DirFS(path+".old"))) }
	for name, tt := range map[string]struct {
		harm func(string) error
		part string
	}{
		"deleted": {removeMatches, ""}, "emptied": {removeMatches, "*"}, "renamed": {rename, ""}, "replaced": {replace, ""},
		"log emptied": {removeMatches, "log/*"}, "log replaced": {replace, "log"},
		"state emptied": {removeMatches, "state/*"}, "state replaced": {replace, "state"},
		"segments deleted": {removeMatches, "log/*.log"}, "marker deleted": {removeMatches, "replica.yaml"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				l := newEpochLab(t, "")
				l.start(0)
				time.Sleep(1250 * time.Millisecond)
				if err := tt.harm(filepath.Join(l.file.ReplicaDir(0), tt.part)); err != nil {
					t.Fatal(err)
				}
				began := time.Now() // The clock is simulated.
				if err := l.awaitEnd(0); !strings.Contains(fmt.Sprint(err), "unmounted") || time.Since(began) > 2*time.Second {
					t.Errorf("the replica stopped after %s with %v, want a prompt report of the loss", time.Since(began), err)
				}
			})
		})
	}
}

// markExisting adds "cluster_state: existing" to the file.
func (l *epochLab) markExisting() {
	file := *l.file
	file.ClusterState = config.Existing
	l.file = &file
}

func TestAFounderThatHasKeptItsLogStaysAFounder(t *testing.T) {
	for name, batches := range map[string]int{"before the first batch": 0, "before the first checkpoint": 3} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				l := newEpochLab(t, "")
				l.start(0, 1, 2, 3)
				l.awaitVotes(0, 0, 1, 2, 3)
				for range batches {
					l.wantAnswer("put a 1")
				}

				l.markExisting()
				for i := range 4 {
					l.stop(i)
					l.start(i)
					l.awaitVotes(0, i)
				}

				l.wantAnswer("put a 2")
				for i := range 4 {
					l.await(fmt.Sprintf("replica %d has executed the write", i), func() bool {
						return l.info(i).LastExecuted > uint64(batches)
					})
				}
			})
		})
	}
}

func TestAReplicaThatMayNotFoundDoesNotCompleteAFoundingQuorum(t *testing.T) {
	for name, forbid := range map[string]func(*epochLab){
		"it has no mark":                     func(*epochLab) {},
		"its file says that the cluster ran": func(l *epochLab) { l.mark(2); l.markExisting() },
		"its mark is for another key": func(l *epochLab) {
			if err := storage.MarkFounder(l.file.ReplicaDir(2), l.file.Nodes[0].Key); err != nil {
				l.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				l := labWithBalance(t, 1)
				l.stop(3)
				l.loseDisks(0, 1, 2)

				l.mark(0, 1)
				l.start(0, 1)
				forbid(l)
				l.start(2)
				l.wantNoVotes(0, 1, 2)
			})
		})
	}
}

func TestALateFounderTakesThePlaceOfOneThatHasFailed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newEpochLab(t, "")
		l.start(0, 1, 2)
		l.wantAnswer("put a 1")
		l.stop(2)

		l.start(3)
		l.wantAnswer("put a 2")
	})
}

func TestTheMarkDoesNotOutlastTheFirstVote(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := labWithBalance(t, 1)
		loseAllButTheDirectories := func() {
			l.stop(0, 1, 2, 3)
			data := l.file.DataDir
			if err := errors.Join(removeMatches(data+"/*/log"), removeMatches(data+"/*/state")); err != nil {
				t.Fatal(err)
			}
			l.start(0, 1, 2, 3)
			l.wantNoVotes(0, 1, 2, 3)
		}
		loseAllButTheDirectories()

		// A crash can come between the record of having joined and the removal of the mark.
		l.stop(0, 1, 2, 3)
		l.mark(0, 1, 2, 3)
		l.start(0, 1, 2, 3)
		l.awaitVotes(0, 0, 1, 2, 3)
		l.stop(0, 1, 2, 3)
		l.mark(0, 1, 2, 3)
		l.start(0, 1, 2, 3)
		loseAllButTheDirectories()
	})
}

func TestAMarkThatCannotBeTakenFromBesideTheFileDoesNotCount(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newEpochLab(t, "")
		l.file.File = filepath.Join(t.TempDir(), "pbft.yaml")
		l.loseDisks(0, 1, 2, 3)
		for i, node := range l.file.Nodes {
			beside := founding.MarkedDir(l.file.File, i)
			if err := errors.Join(storage.MarkFounder(beside, node.Key), os.Chmod(beside, 0o500)); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = os.Chmod(beside, 0o700) })
			if os.Mkdir(filepath.Join(beside, "probe"), 0o700) == nil {
				t.Skip("this user can write to a read-only directory")
			}
		}

		l.start(0, 1, 2, 3)
		l.wantNoVotes(0, 1, 2, 3)
	})
}

func TestASingleReplicaThatIsSaidToExistRunsOnlyWithItsData(t *testing.T) {
	simulate(t, func(t *testing.T) {
		four := newEpochLab(t, "")
		node := four.file.Nodes[0]
		line := fmt.Sprintf("port: %d, peer_port: %d, key: %s", node.Port, node.PeerPort, node.Key)
		l := labOf(t, four.keys[:1], []string{line}, "")

		l.start(0)
		l.markExisting()
		for range 2 { // The first restart comes before the first batch.
			l.stop(0)
			l.start(0)
			l.wantAnswer("put a 1")
		}

		l.loseDisks(0)
		for range 2 { // The refusal must leave nothing behind that passes for data.
			_, err := replica.New(l.options(l.file, 0, node))
			if !strings.Contains(fmt.Sprint(err), "cluster_state: existing") {
				t.Fatalf("a start without data gives %v, want a refusal that names the setting", err)
			}
		}
	})
}
