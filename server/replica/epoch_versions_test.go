package replica_test

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A journal is an application that appends the version of each operation to one value, and answers with
// that value. Its history therefore shows whether anything was replayed under another version.
type journal struct {
	t   *testing.T
	max uint64
}

func (j journal) MaxVersion() uint64 { return j.max }

func (j journal) check(version uint64) {
	if version > j.max {
		j.t.Errorf("an application that supports version %d is called with version %d", j.max, version)
	}
}

func (j journal) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	j.check(b.Version)
	for range b.Ops {
		old, _ := st.Get([]byte("journal"))
		next := fmt.Appendf(nil, "%s%d", old, b.Version)
		st.Put([]byte("journal"), next)
		r.Add(next)
	}
}

func (j journal) Restored(_ uint64, st statemachine.State) error {
	j.check(statemachine.VersionOf(st))
	return nil
}

// newJournal creates a replica whose application supports versions up to maxVersion.
func (l *epochLab) newJournal(file *config.Config, i int, maxVersion uint64) (*replica.Replica, error) {
	o := l.options(file, i, file.Nodes[i])
	o.StateMachine = journal{l.t, maxVersion}
	return replica.New(o)
}

func (l *epochLab) startJournals(file *config.Config, maxVersion uint64, which ...int) {
	l.t.Helper()
	for _, i := range which {
		r, err := l.newJournal(file, i, maxVersion)
		if err != nil {
			l.t.Fatalf("replica %d failed to start: %v", i, err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		run := &labRun{cancel: cancel, done: make(chan struct{})}
		go func() {
			defer close(run.done)
			run.err = r.Run(ctx)
		}()
		l.replicas[i], l.runs[i] = r, run
	}
}

func (l *epochLab) wantJournal(want string) {
	l.t.Helper()
	c := l.client()
	defer c.Close()
	ctx, cancel := context.WithTimeout(l.t.Context(), patience)
	defer cancel()
	if r, err := c.Submit(ctx, []byte("x")); err != nil || string(r.Value) != want {
		l.t.Fatalf("the journal is %q, %v, want %q:%s", r.Value, err, want, l)
	}
}

func wantErrorWith(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "panic") {
		t.Fatalf("got %v, want an error with %q", err, want)
	}
}

// journalLab returns a lab in which only replica 3 has not been upgraded to version 2 of the journal.
func journalLab(t *testing.T) *epochLab {
	l := newEpochLab(t, shortEpochs)
	l.startJournals(l.file, 2, 0, 1, 2)
	l.startJournals(l.file, 0, 3)
	l.awaitVotes(0, 0, 1, 2, 3)
	l.wantJournal("0")
	return l
}

func TestAReplicaHaltsAtAVersionThatItDoesNotSupport(t *testing.T) {
	const unsupported = "the cluster uses app_version 2, but this server supports only versions up to 0"
	for _, learns := range []string{"by executing", "from a proof", "without a disk"} {
		t.Run(learns, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				l := journalLab(t)
				if learns != "by executing" {
					l.stop(3)
				}
				l.change(func(c *config.Config) { c.AppVersion = 2 })
				l.awaitVotes(1, 0, 1, 2)
				l.wantJournal("02")
				if learns == "without a disk" {
					l.wipe(3)
				}
				if learns != "by executing" {
					l.startJournals(l.file, 0, 3)
				}
				wantErrorWith(t, l.awaitEnd(3), unsupported)
				_, err := l.newJournal(l.file, 3, 0)
				wantErrorWith(t, err, unsupported)

				l.startJournals(l.file, 2, 3)
				l.await("replica 3 votes", func() bool { return l.info(3).Epoch > 0 && l.info(3).Status == l.info(0).Status })
				l.stop(0)
				l.wantJournal("022")
			})
		})
	}
}

func TestEveryBatchIsReplayedUnderItsOwnVersion(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := journalLab(t)
		l.stop(0, 1, 2, 3)
		newer := *l.file // Neither a newer program nor a newer file changes the past.
		newer.RulesVersion, newer.AppVersion = 1, 2
		l.startJournals(&newer, 2, 0, 1, 2, 3)
		l.wantJournal("00")
		l.change(func(c *config.Config) { c.AppVersion = 1 })
		l.awaitVotes(1, 0, 1, 2, 3)
		l.wantJournal("001")
		l.stop(0, 1, 2, 3)
		if _, err := replica.Dump(l.file.ReplicaDir(0), io.Discard); err != nil {
			t.Errorf("dump: %v", err)
		}
		l.startJournals(l.file, 2, 0, 1, 2, 3)
		l.wantJournal("0011")
	})
}

func TestAJoiningReplicaTakesTheVersionsFromTheCluster(t *testing.T) {
	skipIfShort(t)
	for _, claimed := range []uint64{0, 7} {
		t.Run(fmt.Sprint("the file says ", claimed), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				l := newEpochLab(t, shortEpochs+"app_version: 1\n")
				l.startJournals(l.file, 2, 0, 1, 2, 3)
				l.wantJournal("1")
				l.stop(3)
				l.wipe(3)
				l.change(func(c *config.Config) { c.MaxClients++ })
				l.awaitVotes(1, 0, 1, 2)
				file := *l.present
				file.ClusterState, file.RulesVersion, file.AppVersion = config.Existing, claimed, claimed
				l.startJournals(&file, 2, 3)
				l.awaitVotes(2, 0, 1, 2, 3)
				l.stop(0, 3)
				l.startJournals(&file, 2, 3)
				l.wantJournal("11")
			})
		})
	}
}

func TestAllReplicasHaltAtRulesThatTheyDoNotKnow(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := runningLab(t)
		l.change(func(c *config.Config) { c.RulesVersion = rules.Latest + 1 })
		wantErrorWith(t, l.awaitEnd(0), "replace it with a newer release")
		l.stop(1, 2, 3)
		_, err := replica.New(l.options(l.file, 0, l.file.Nodes[0]))
		wantErrorWith(t, err, "replace it with a newer release")
	})
}

func TestSealRaisesVersionsAndNeverLowersThem(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newEpochLab(t, shortEpochs+"app_version: 1\n")
		l.startJournals(l.file, 2, 0, 1, 2, 3)
		l.wantJournal("1")
		l.await("all replicas have executed the request", func() bool {
			n := l.info(0).LastExecuted
			return l.info(1).LastExecuted == n && l.info(2).LastExecuted == n && l.info(3).LastExecuted == n
		})
		l.stop(0, 1, 2, 3)
		next := *l.file
		next.Epoch, next.DataDir = 1, filepath.Join(t.TempDir(), "next")
		seal := func(i int, appVersion, maxVersion uint64) (*replica.Sealed, error) {
			next.AppVersion = appVersion
			return replica.Seal(replica.SealOptions{Dir: l.file.ReplicaDir(i), Config: &next, Index: i, KeyFile: l.keys[i],
				StateMachine: journal{t, maxVersion}})
		}
		_, err := seal(0, 0, 2)
		wantErrorWith(t, err, `write "app_version: 1"`)
		_, err = seal(0, 2, 0)
		wantErrorWith(t, err, "supports only versions up to 0")
		for i := range 4 {
			s, err := seal(i, 2, 2)
			if err != nil {
				t.Fatal(err)
			}
			next.Sealed = append(next.Sealed, s.Vote)
		}
		l.present = &next
		l.startJournals(&next, 2, 0, 1, 2, 3)
		l.wantJournal("12")
	})
}
