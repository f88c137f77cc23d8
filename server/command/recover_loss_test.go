//go:build !quick

package command

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/offline"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/internal/storage/state"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// refuses runs a command that must fail with text, and leave neither a vote nor a prepared state.
func (j *joint) refuses(i int, text string, args ...string) {
	j.t.Helper()
	vote := runs(j.t, exitFailed, text, slices.Concat([]string{"recover", "-c", j.path(i, defaultConfig)}, args)...)
	left, _ := filepath.Glob(filepath.Join(j.Config.DataDir, "recovering", filepath.Base(j.DataDir(i))+"*"))
	if vote != "" || left != nil {
		j.t.Fatalf("%q has failed, but has printed %q and left %q", args, vote, left)
	}
}

func TestReplicasThatRestartedEmptyCannotOutvoteTheSurvivor(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		j.halt()
		j.ok(os.RemoveAll(j.DataDir(1)), os.RemoveAll(j.DataDir(2)), os.RemoveAll(j.DataDir(3)))
		j.refuses(1, "COPY", "seal")
		for i := range 4 { // The empty replicas fetch the last checkpoint, but not the batches after it.
			j.Restart(i)
		}
		j.halt()
		for i := 1; i < 4; i++ {
			j.refuses(i, "has lost its data", "seal")
			j.vote(i, "a survivor's vote must confirm it", "seal", "--borrowed")
		}
		j.finish(1, exitFailed, "no survivor confirms it")
		j.finish(0, exitFailed, "this host's own data goes on", "--fetch")
		j.vote(0, "seal COPY --rollback ", "seal")
		j.finish(0, exitFailed, "from a replica that lost its data")
		j.finish(1, exitFailed, "replica 0 says that the cluster had committed")
		j.borrowAsAdvised(1, 0)
		for i := range 4 {
			j.finish(i, exitOK, "only 1 of these votes")
		}
		j.resume()
	})
}

func TestAReplicaThatWasKilledWhileCreatingItsDirectoryIsToldToBorrow(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		j.halt()

		// A replica creates its marker, its state and its log, in that order. Each of these has got one step further.
		for i := 1; i < 4; i++ {
			dir := j.DataDir(i)
			j.ok(os.RemoveAll(filepath.Join(dir, "state")), os.RemoveAll(filepath.Join(dir, "log")))
			if i >= 2 {
				empty, err := state.Open(state.Options{Dir: filepath.Join(dir, "state")})
				j.ok(err)
				j.ok(empty.Close())
			}
			if i >= 3 {
				j.ok(os.Mkdir(filepath.Join(dir, "log"), 0o700))
			}

			j.refuses(i, offline.BorrowData, "seal")
			j.refuses(i, offline.BorrowData, "seal", dir)
		}

		// A log that was never created looks like a deleted one, which may have been the only copy of the data.
		runs(j.t, exitFailed, "log: damaged", "check", j.DataDir(2))
		j.refuses(1, "get another copy", "seal", j.DataDir(2))

		j.vote(0, "seal COPY --rollback ", "seal", rollBack)
		j.vote(1, "was not compared with this host's log", "seal", j.DataDir(0))
		j.borrow(0, 2, 3)
		j.finishAll()
		j.resume()
	})
}

func TestOnlyDataThatCannotBeHalfCreatedIsCalledDamaged(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		j.saveState()
		j.halt()
		remove := func(i int, name string) { j.ok(os.RemoveAll(filepath.Join(j.DataDir(i), name))) }
		const incomplete = "own data is incomplete"

		remove(1, "state")
		j.vote(1, "own data is damaged", "seal", j.DataDir(0))
		remove(2, "log")
		j.vote(2, "own data is damaged", "seal", j.DataDir(0))

		remove(3, "state")
		remove(3, "log")
		j.vote(3, incomplete, "seal", j.DataDir(0))
		empty, err := state.Open(state.Options{Dir: filepath.Join(j.DataDir(3), "state")})
		j.ok(err)
		j.ok(empty.Close())
		j.vote(3, incomplete, "seal", j.DataDir(0))
	})
}

func TestAQuorumOfOldSnapshotsDropsAnswersOnlyIfToldTo(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		j.halt()
		for i := range 3 {
			j.ok(storage.Copy(j.DataDir(i), j.path(i, "snapshot")))
		}
		j.RestartAll()
		j.submit("alice", "put colour red", "OK")
		j.halt()
		for i := range 3 {
			j.ok(os.RemoveAll(j.DataDir(i)), storage.Copy(j.path(i, "snapshot"), j.DataDir(i)))
		}
		for i := range 4 {
			j.vote(i, "", "seal")
		}
		for i := range 4 {
			j.finish(i, exitFailed, "would be lost", "--fetch")
			j.finish(i, exitFailed, "Only a rollback may lose requests", "--fetch", "--accept-loss")
		}

		args := j.printedAfter(j.refusal(0), "As a last resort")
		for i := range 4 {
			j.vote(i, "This is a rollback", args...)
		}
		for i := range 4 {
			j.finish(i, exitFailed, "would be lost", "--fetch")
			j.finish(i, exitOK, "would be lost", "--fetch", "--accept-loss")
		}
		j.resume()
	})
}

func TestWhichVotesShowALoss(t *testing.T) {
	own, err := config.Parse(defaultConfig, config.Local())
	if err != nil {
		t.Fatal(err)
	}
	at := func(from origin, n uint64) reach { return reach{from, n, n, n} }
	good, fetched, undecided := at(ownData, 5), at(fetchedData, 5), reach{ownData, 5, 5, 6}
	for name, test := range map[string]struct {
		quorum [3]reach
		other  reach // other belongs to a vote for another state.
		want   string
	}{
		"a replica lags":          {[3]reach{good, good, good}, at(ownData, 4), ""},
		"a replica is ahead":      {[3]reach{good, good, good}, at(ownData, 6), "replica 3 says"},
		"a voter exaggerates":     {[3]reach{at(ownData, 9), good, good}, at(ownData, 6), "replica 3 says"},
		"a voter understates":     {[3]reach{at(ownData, 0), good, good}, at(ownData, 4), ""},
		"a voter knows of more":   {[3]reach{{ownData, 5, 7, 7}, good, good}, at(ownData, 4), "replica 0 says"},
		"a survivor confirms":     {[3]reach{good, fetched, fetched}, at(fetchedData, 0), ""},
		"a few accepted more":     {[3]reach{undecided, undecided, good}, at(ownData, 4), "had accepted"},
		"a quorum accepted more":  {[3]reach{undecided, undecided, undecided}, at(ownData, 4), "had accepted"},
		"the quorum has no reach": {[3]reach{}, good, "replica 3 says"},
		"the other has no reach":  {[3]reach{good, good, good}, reach{}, "replica 3 says"},
	} {
		var all []*ballot
		for i, x := range append(test.quorum[:], test.other) {
			all = append(all, &ballot{plan: plan{Epoch: 1}, next: own, replica: i, reach: x, state: offline.Sealed{N: 128}})
		}
		all[3].state.State[0]++
		r := &recovery{own: own, past: &record{}, record: &record{}}
		count, err := r.tally(all, all[0], nil)
		if err != nil {
			t.Fatal(err)
		}

		var got string
		if losses := count.Decide().Losses; len(losses) > 0 {
			got = describeLosses(losses)
		}
		if !strings.Contains(got, test.want) || test.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

// No vote need show the batch, because the host may follow the quorum without having voted.
func TestFinishComparesTheStateWithTheHostsOwnLog(t *testing.T) {
	own, err := config.Parse(defaultConfig, config.Local())
	if err != nil {
		t.Fatal(err)
	}
	var all []*ballot
	for i := range 3 {
		sealed := plan{Cluster: own.ClusterID, Of: own.ClusterID, Epoch: 1}
		all = append(all, &ballot{plan: sealed, next: own, replica: i, reach: reach{ownData, 5, 5, 5}})
	}

	for committed, want := range map[uint64]offline.Remedy{5: offline.Finish, 6: offline.Restart} {
		r := &recovery{own: own, past: &record{}, record: &record{}}
		r.held = offline.Examination{Cluster: own.ClusterID, Committed: committed}
		count, err := r.tally(all, all[0], nil)
		if err != nil {
			t.Fatal(err)
		}

		count.Fetch = true
		if got := count.Decide().Remedy; got != want {
			t.Errorf("the state ends with batch 5 and the host's own log with %d, but the remedy is %d", committed, got)
		}
	}
}

// A fussy application refuses every state from the given batch on.
type fussy struct {
	kv.WithPast
	from uint64
}

func (f *fussy) Restored(n uint64, _ statemachine.State) error {
	if n >= f.from {
		return errors.New("the books do not balance")
	}
	return nil
}

func TestNobodyVotesForAStateThatDoesNotOpen(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		backup := j.path(0, "backup")
		j.save(backup)
		j.halt()
		held, err := offline.Examine(j.DataDir(0), new(strings.Builder))
		j.ok(err)
		for _, args := range [][]string{{"seal"}, {"restore", backup}} {
			for _, setting := range []string{"state_machine=etcd", "state_machine=log", "app_version=99"} {
				name, _, _ := strings.Cut(setting, "=")
				j.refuses(0, name, append(args, "--set", setting)...)
			}
			b := newTestbed(0, untilEnd)
			b.apps = apps.Table{{Name: "kv", New: func() statemachine.StateMachine { return &fussy{from: held.Committed + 1} }}}
			code := b.main(append([]string{"recover", "-c", j.path(0, defaultConfig)}, args...))
			if code != exitFailed || !strings.Contains(b.stderr.String(), "do not balance") {
				t.Errorf("%q: exit code %d, want the application's refusal:\n%s", args, code, b.stderr.String())
			}
		}
	})
}

func TestFinishKeepsTheDataIfThePreparedStateIsDamaged(t *testing.T) {
	longtest.Slow(t)
	withVotes(t, func(_ *testing.T, j *joint) {
		j.ok(os.RemoveAll(filepath.Join(j.Config.DataDir, "recovering", "0", "state")))
		j.finish(0, exitFailed, "no longer opens")
		j.vote(0, "", "seal")
		j.finish(0, exitOK, "agree")
	})
}

func TestASealCanFollowAnotherWithoutAStart(t *testing.T) {
	longtest.Slow(t)
	withVotes(t, func(t *testing.T, j *joint) {
		for i := range 4 {
			j.finish(i, exitOK, "agree")
		}
		var err error
		j.Config, err = config.Load(j.path(0, defaultConfig))
		j.ok(err)
		j.Restart(0) // One organisation was quick to start.
		j.halt()
		for i := range 4 {
			j.vote(i, "", "seal")
		}
		for i := range 4 {
			j.finish(i, exitOK, "the replicas [0 1 2 3] agree")
		}
		if dump := runs(t, exitOK, "", "dump", j.DataDir(1)); !strings.Contains(dump, "put colour green") {
			t.Errorf("the sealed directory has the history %s", dump)
		}
		j.resume()
	})
}

func TestARestoreSaysWhatItDrops(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		backup := j.path(0, "backup")
		j.save(backup)
		j.submit("alice", "put colour red", "OK")
		j.halt()
		const drops = "the restore drops the batches after"
		runs(t, exitOK, drops, "recover", "restore", backup, j.path(0, "new"), "-c", j.path(0, defaultConfig))
		runs(t, exitUsage, "--id applies to one host", "recover", "restore", backup, j.path(0, "other"), newID)
		j.ok(os.RemoveAll(j.DataDir(1)), os.RemoveAll(j.DataDir(2)))
		j.vote(0, drops, "restore", backup, newID)
		j.vote(1, laterAnswersDropped, "restore", backup, newID)
		j.vote(2, "--from OLD-CONFIG", "restore", backup, newID, "--from", j.path(0, defaultConfig))
		j.finish(1, exitOK, "replica 0 says that the cluster had committed")
	})
}

func TestRootLeavesTheDataToTheServicesUser(t *testing.T) {
	longtest.Slow(t)
	if os.Geteuid() != 0 {
		t.Skip("only root can give files away")
	}
	withVotes(t, func(t *testing.T, j *joint) {
		const user = 12345
		home := j.path(0, "home")
		j.ok(os.Mkdir(home, 0o700), os.Chown(home, user, user))
		flag := "--data-dir=" + filepath.Join(home, "data")
		j.vote(0, "", "seal", j.DataDir(1), "--borrowed", flag)
		j.vote(1, "", "seal", rollBack)
		j.vote(2, "", "seal", rollBack)
		j.finish(0, exitOK, "agree", flag)
		j.ok(filepath.Walk(home, func(name string, info fs.FileInfo, err error) error {
			if err == nil && info.Sys().(*syscall.Stat_t).Uid != user {
				t.Errorf("%s does not belong to the service's user", name)
			}
			return err
		}))
	})
}
