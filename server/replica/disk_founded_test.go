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
	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/message"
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

// loseRecords deletes the founding records of replicas.
func (l *epochLab) loseRecords(which ...int) {
	l.t.Helper()
	for _, i := range which {
		if err := removeMatches(filepath.Join(filepath.Dir(l.keys[i]), fmt.Sprint("founded-*-", i))); err != nil {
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

func TestTheFoundingRecordIsNotLeftInMemory(t *testing.T) {
	state := t.TempDir()
	t.Setenv("XDG_STATE_HOME", state)
	testport.Simulate(t, func(t *testing.T) {
		l := newEpochLab(t, shortEpochs)
		testhook.SetInMemory(filepath.Dir(l.keys[0]), true)
		testhook.SetInMemory(state, false)
		testhook.SetInMemory(l.file.DataDir, false)

		l.start(0, 1, 2, 3)
		l.awaitVotes(0, 0, 1, 2, 3)
		if err := removeMatches(filepath.Join(state, "pbft", "founded-*-0")); err != nil {
			t.Errorf("the record is not on a disk: %v", err)
		}
	})
}

func TestEmptyReplicasDoNotFoundTheirClusterAgain(t *testing.T) {
	longtest.Slow(t)
	for name, prepare := range map[string]func(*epochLab){
		"the survivor runs":       func(*epochLab) {},
		"the survivor is stopped": func(l *epochLab) { l.stop(3) },
		"all disks are lost":      func(l *epochLab) { l.loseDisks(0, 1, 2, 3); l.start(0, 1, 2, 3) },
		"only one has its record": func(l *epochLab) { l.loseRecords(0, 1) },
		"an earlier release founded it": func(l *epochLab) {
			l.stop(0, 1, 2, 3)
			l.loseRecords(0, 1, 2, 3)
			l.start(0, 1, 2)
		},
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

// permitFounding sets the last day for the founding, as a number of days from today.
func (l *epochLab) permitFounding(days int) {
	file := *l.file
	file.FoundUntil = time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, days)
	l.file = &file
}

// wantNoVotes checks that running replicas stay out of the ordering.
func (l *epochLab) wantNoVotes(which ...int) {
	l.t.Helper()
	votes := func(i int) bool { return l.info(i).Status == message.Normal }
	if within(5*time.Second, func() bool { return slices.ContainsFunc(which, votes) }) {
		l.t.Errorf("an empty replica votes:%s", l)
	}
}

func TestRebuiltHostsDoNotFoundTheClusterOnceThePermissionHasLapsed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := labWithBalance(t, 1)
		l.permitFounding(-1)

		// A single host rejoins as usual.
		l.loseDisks(3)
		l.loseRecords(3)
		l.start(3)
		l.await("replica 3 has rejoined", func() bool { return l.info(3).Status == message.Normal })

		l.stop(3)
		l.loseDisks(0, 1, 2)
		l.loseRecords(0, 1, 2)
		l.start(0, 1, 2)
		l.wantNoVotes(0, 1, 2)
	})
}

func TestALateFirstStartNeedsOnlyANewDate(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newEpochLab(t, "")
		l.permitFounding(-1)

		together := l.options(l.file, 0, l.file.Nodes[0])
		together.ReplicasInProcess = 4
		if _, err := replica.New(together); !strings.Contains(fmt.Sprint(err), "'# may be founded until: 2000-01-02'") {
			t.Errorf("running all replicas gives %v, want the line to append", err)
		}

		l.start(0, 1, 2, 3)
		l.wantNoVotes(0, 1, 2, 3)

		// The permission includes its last day.
		l.stop(0, 1, 2, 3)
		l.permitFounding(0)
		l.start(0, 1, 2)
		l.wantAnswer("put a 1")

		// Neither a founder that comes late nor a restart needs it.
		l.permitFounding(-1)
		l.start(3)
		l.awaitVotes(0, 0, 1, 2, 3)
		l.stop(0, 1, 2, 3)
		l.start(1, 2, 3)
		l.wantAnswer("put a 2")
	})
}

func TestAnInterruptedFoundingContinues(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newEpochLab(t, "")
		l.start(0, 1)
		time.Sleep(time.Second)
		l.loseDisks(0, 1)
		l.start(0, 1, 2)
		l.wantAnswer("put a 1")
		l.stop(0, 1, 2)
		l.start(0, 1, 3)
		l.wantAnswer("put a 2")
	})
}

func TestTheErrorSaysHowToStartOver(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := labWithBalance(t, 1)
		l.loseDisks(0, 1, 2, 3)
		o := l.options(l.file, 0, l.file.Nodes[0])
		o.ReplicasInProcess = 4
		_, err := replica.New(o)
		if text := fmt.Sprint(err); !strings.Contains(text, "with new keys") || strings.Contains(text, "delete") {
			t.Errorf("got %q, want advice that does not let the old keys sign a second history", text)
		}
		keyless := *l.file
		keyless.Nodes, keyless.File = slices.Clone(keyless.Nodes), l.keys[0] // The records are beside that file.
		for i := range keyless.Nodes {
			keyless.Nodes[i].Key = ""
		}
		o = l.options(&keyless, 0, keyless.Nodes[0])
		o.ReplicasInProcess, o.KeyFile = 4, ""
		_, err = replica.New(o)
		_, pattern, _ := strings.Cut(fmt.Sprint(err), "delete their data and the files ")
		if failed := removeMatches(pattern); failed != nil {
			t.Fatalf("cannot follow the advice in %q: %v", err, failed)
		}
		l.start(0, 1, 2, 3)
		l.wantAnswer("put a 1")
	})
}

// TestASurvivorKeepsItsState lets three replicas lose their founding records as well, so that they do begin again.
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
				l.loseRecords(0, 1, 2)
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
				l.seal(l.info(3).Epoch+1, map[int]int{0: 3, 1: 3, 2: 3, 3: 3}, nil)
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

func TestTheFoundingRecordGoesToTheFirstPlaceThatAcceptsIt(t *testing.T) {
	state := t.TempDir()
	t.Setenv("XDG_STATE_HOME", state)
	testport.Simulate(t, func(t *testing.T) {
		l := newEpochLab(t, "")
		l.file.File = filepath.Join(t.TempDir(), "pbft.yaml")
		places := []string{filepath.Dir(l.file.File), filepath.Dir(l.keys[0]), filepath.Join(state, "pbft"),
			filepath.Dir(l.file.DataDir)}
		name := func(i int) string { return fmt.Sprint("founded-abababababababab-", i) }
		err := os.WriteFile(l.file.File, nil, 0o600)
		for i := range places {
			for _, place := range places[:i] { // Unlike permissions, a directory in the way also stops root.
				err = errors.Join(err, os.MkdirAll(filepath.Join(place, name(i)+".tmp", "x"), 0o700))
			}
		}
		if err != nil {
			t.Fatal(err)
		}
		l.start(0, 1, 2, 3)
		l.awaitVotes(0, 0, 1, 2, 3)
		l.stop(0, 1, 2, 3)
		for i, place := range places {
			if _, err := os.Stat(filepath.Join(place, name(i))); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestAGeneratedFileThatHasLostItsPermissionFoundsNothing(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newEpochLab(t, shortEpochs)
		l.file.ClusterID = founding.Guard(l.file.ClusterID)

		together := l.options(l.file, 0, l.file.Nodes[0])
		together.ReplicasInProcess = 4
		if _, err := replica.New(together); !strings.Contains(fmt.Sprint(err), "PBFT_FOUND_UNTIL=2000-01-02") {
			t.Errorf("running all replicas gives %v, want the variable to set", err)
		}
		l.start(0, 1, 2, 3)
		l.wantNoVotes(0, 1, 2, 3)

		l.stop(0, 1, 2, 3)
		l.permitFounding(0)
		l.start(0, 1, 2, 3)
		l.wantAnswer("put a 1")

		// Neither a restart nor a single rebuilt host needs the permission.
		l.stop(0, 1, 2, 3)
		l.file.FoundUntil = time.Time{}
		l.loseDisks(3)
		l.loseRecords(3)
		l.start(0, 1, 2, 3)
		l.await("replica 3 has rejoined", func() bool { return l.info(3).Status == message.Normal })

		l.stop(3)
		l.loseDisks(0, 1, 2)
		l.loseRecords(0, 1, 2)
		l.start(0, 1, 2)
		l.wantNoVotes(0, 1, 2)
	})
}

func TestAReplicaWarnsOnlyIfItsFileCouldFoundTheClusterAtAnyDate(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newEpochLab(t, "")
		l.file.File = l.keys[0] // Any regular file will do.
		wantWarnings := func(want int) {
			t.Helper()
			l.start(0, 1, 2, 3)
			l.awaitVotes(0, 0, 1, 2, 3)
			log := strings.Join(l.warnings.take(), "")
			if got := strings.Count(log, "pbft member list --write"); got != want {
				t.Errorf("got %d warnings, want %d:\n%s", got, want, log)
			}
			l.stop(0, 1, 2, 3)
		}

		wantWarnings(4)
		l.permitFounding(-1)
		wantWarnings(0)
		l.permitFounding(1000)
		wantWarnings(4)
	})
}

// endPermission does what the manual's "cluster_state: existing" does to the file.
func (l *epochLab) endPermission() {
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

				l.endPermission()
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
		"its permission has lapsed":          func(l *epochLab) { l.permitFounding(-1) },
		"its file says that the cluster ran": (*epochLab).endPermission,
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				l := labWithBalance(t, 1)
				l.stop(3)
				l.loseDisks(0, 1, 2)
				l.loseRecords(0, 1, 2)

				l.permitFounding(7)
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

		l.permitFounding(-1)
		l.start(3)
		l.wantAnswer("put a 2")
	})
}

func TestASingleReplicaThatIsSaidToExistRunsOnlyWithItsData(t *testing.T) {
	simulate(t, func(t *testing.T) {
		four := newEpochLab(t, "")
		node := four.file.Nodes[0]
		line := fmt.Sprintf("port: %d, peer_port: %d, key: %s", node.Port, node.PeerPort, node.Key)
		l := labOf(t, four.keys[:1], []string{line}, "")

		l.start(0)
		l.endPermission()
		for range 2 { // The first restart comes before the first batch.
			l.stop(0)
			l.start(0)
			l.wantAnswer("put a 1")
		}

		l.loseDisks(0)
		l.loseRecords(0)
		for range 2 { // The refusal must leave nothing behind that passes for data.
			_, err := replica.New(l.options(l.file, 0, node))
			if !strings.Contains(fmt.Sprint(err), "cluster_state: existing") {
				t.Fatalf("a start without data gives %v, want a refusal that names the setting", err)
			}
		}
	})
}
