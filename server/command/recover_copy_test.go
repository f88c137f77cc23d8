//go:build !quick

package command

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/offline"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/internal/storage/state"
	"github.com/pbft-go/pbft/server/internal/testing/forge"
)

// saveState makes all running replicas save their state and their history, by beginning an epoch.
func (j *joint) saveState() {
	j.t.Helper()
	admin := j.AdminClient()
	change, err := admin.PlanChange(j.t.Context(), func(c *config.Config) error {
		c.MaxCachedResult++
		return nil
	})
	j.ok(err)
	next := j.Status(1).GetEpoch() + 1
	_, err = admin.Reconfigure(j.t.Context(), change)
	j.ok(err, admin.AwaitEpoch(j.t.Context(), next))
	time.Sleep(time.Second) // On the fake clock, this lets all replicas catch up.
}

// lend returns a copy of a stopped replica's data.
func (j *joint) lend(i int) (dir string) {
	j.t.Helper()
	dir = filepath.Join(j.t.TempDir(), "copy")
	j.ok(storage.Copy(j.DataDir(i), dir))
	return dir
}

// editState changes the database in a data directory.
func (j *joint) editState(dir string, edit func(state.Changes) error) {
	j.t.Helper()
	db, err := state.Open(state.Options{Dir: filepath.Join(dir, "state"), MustExist: true})
	j.ok(err)
	save, err := db.NewSave()
	j.ok(err)
	j.ok(edit(save), save.Commit(), db.Close())
}

func (j *joint) staged(i int) string {
	return filepath.Join(j.Config.DataDir, "recovering", fmt.Sprint(i))
}

// wantInHistory checks that a data directory has executed an operation, and is intact.
func (j *joint) wantInHistory(dir, op string) {
	j.t.Helper()
	var history strings.Builder
	_, err := offline.Dump(dir, &history) // The command would fail for the batches that a copy withholds.
	j.ok(err)
	if !strings.Contains(history.String(), op) {
		j.t.Fatalf("the history in %s lacks %q: %s", dir, op, &history)
	}
	runs(j.t, exitOK, "", "check", dir)
}

func TestACopyCannotRewriteTheLedger(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		j.submit("alice", "put debt 900", "OK")
		j.saveState()
		j.halt()
		n, err := forge.Entry(j.DataDir(0), "put debt 900")
		j.ok(err, os.RemoveAll(j.DataDir(1)), os.RemoveAll(j.DataDir(2)))

		altered := fmt.Sprintf("contradicts the certified history tree at batch %d,", n)
		runs(t, exitOK, "put debt 901", "dump", j.DataDir(0))
		runs(t, exitFailed, altered, "check", j.DataDir(0))
		j.vote(0, altered, "seal", rollBack)
		j.vote(3, "", "seal", rollBack)
		for i := 1; i <= 2; i++ {
			j.vote(i, altered, "seal", j.lend(0))
			if history := runs(t, exitFailed, "are missing", "dump", j.staged(i)); strings.Contains(history, "put debt") {
				t.Fatalf("host %d has taken the entry from the copy: %s", i, history)
			}
		}

		j.finishAll()
		j.resume()
		time.Sleep(time.Minute) // On the fake clock, this lets the refills end.
		j.halt()
		for i := range 4 {
			j.wantInHistory(j.DataDir(i), "put debt 900")
		}
	})
}

func TestABorrowerKeepsItsOwnHistoryThatTheCopyWithholds(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		j.saveState()
		j.submit("alice", "put k only in the log", "OK")
		time.Sleep(time.Second)
		j.StopReplica(3)
		j.saveState()
		j.halt()

		copied := j.lend(0)
		j.editState(copied, func(save state.Changes) error {
			for _, table := range []byte("hil") {
				j.ok(save.DeleteRange([]byte{table}, []byte{table + 1}))
			}
			return nil
		})

		j.vote(3, "", "seal", copied)
		j.wantInHistory(j.staged(3), "put colour green")
		j.wantInHistory(j.staged(3), "put k only in the log")
	})
}

func TestABorrowerThatGivesUpItsHistoryDoesNotVouchForIt(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		j.halt()
		snapshots := map[int]string{1: j.lend(1), 2: j.lend(2), 3: j.lend(3)}
		j.RestartAll()
		j.submit("alice", "put k abandoned", "OK")
		j.halt()

		j.Config.ViewChangeTimeout = time.Second
		for i, snapshot := range snapshots {
			j.ok(os.RemoveAll(j.DataDir(i)), storage.Copy(snapshot, j.DataDir(i)))
			j.Restart(i)
		}
		j.submit("alice/other", "put k chosen", "OK")
		j.saveState()
		j.halt()

		j.vote(0, "own history contradicts the sealed state", "seal", j.DataDir(1), "--accept-loss")
		j.wantInHistory(j.staged(0), "put k chosen")
		if history := runs(t, exitOK, "put colour green", "dump", j.staged(0)); strings.Contains(history, "abandoned") {
			t.Errorf("the borrower still has the other history: %s", history)
		}
	})
}

// No replica will run with the data that the copy was made from, so nobody could refill the history later.
func TestTheHistorySurvivesIfEverybodyBorrows(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		j.saveState()
		j.halt()
		copied := j.lend(0)
		for i := range 4 {
			j.ok(os.RemoveAll(j.DataDir(i)))
			j.vote(i, "the state before them is verified", "seal", copied)
		}

		j.finishAll()
		j.wantInHistory(j.DataDir(2), "put colour green")
		j.resume()
	})
}

func TestNothingElseInACopyReachesTheBorrower(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		j.saveState()
		j.halt()

		// The copy claims to be the borrower's own.
		copied := j.lend(3)
		j.ok(os.RemoveAll(j.DataDir(3)), os.Mkdir(filepath.Join(copied, "damaged.new"), 0o700))
		for _, name := range []string{"RETIRED", "planted", "state/planted"} {
			writeText(t, filepath.Join(copied, name), "planted")
		}
		j.editState(copied, func(save state.Changes) error { return save.Put([]byte("z"), []byte("planted")) })
		j.vote(3, "you are trusting", "seal", copied)

		j.ok(filepath.WalkDir(j.staged(3), func(name string, _ os.DirEntry, err error) error {
			if slices.Contains([]string{"RETIRED", "planted", "damaged.new", "damaged"}, filepath.Base(name)) {
				t.Errorf("the borrower has %s", name)
			}
			return err
		}))
		db, err := state.Open(state.Options{Dir: filepath.Join(j.staged(3), "state"), ReadOnly: true})
		j.ok(err)
		_, planted, err := db.Get([]byte("z"))
		if j.ok(err, db.Close()); planted {
			t.Error("the borrower's database has a key that no certificate covers")
		}
	})
}

func TestACopyNeedsACertificateForItsStateAndItsSettings(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		j.halt()
		for i := range 4 {
			j.vote(i, "", "seal")
		}
		j.finishAll()
		j.resume()
		j.halt()

		// The votes of the seal are the only certificate so far, and they suffice.
		j.vote(0, "the state before them is verified", "seal", j.DataDir(3))
		j.ok(os.RemoveAll(j.DataDir(0)))

		// In an epoch that began with a seal, the settings are in the marker.
		marker := filepath.Join(j.DataDir(1), "replica.yaml")
		text, err := os.ReadFile(marker)
		j.ok(err)
		writeText(t, marker, strings.Replace(string(text), `"7777"`, `"7778"`, 1))
		j.refuses(0, "not those of the state", "seal", j.DataDir(1))

		j.editLog(2, func(r *consensus.Record) bool { return r.Kind != consensus.RecStable && r.N == 0 })
		j.refuses(0, "no certificate that this host can verify", "seal", j.DataDir(2))
		j.vote(0, "with the whole state", "seal", j.DataDir(2), "--accept-loss")
	})
}

func TestCheckVerifiesTheSignaturesInADirectory(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		j.saveState()
		j.submit("alice", "put k 1", "OK")
		j.crash()
		runs(t, exitOK, "replicas have signed the saved state", "check", j.DataDir(0))

		j.invent(1, invention{unsigned: true, committed: true})
		runs(t, exitFailed, "in the log has been altered", "check", j.DataDir(1))

		// An altered history can be given a tree of its own, but the state then differs from the certified one.
		j.editLog(2, func(r *consensus.Record) bool {
			if start, ok := r.Msg.(*message.EpochStart); ok {
				for k := range start.Certificate.Votes {
					start.Certificate.Votes[k].Digest[0]++
				}
			}
			return true
		})
		runs(t, exitFailed, "not the one that a quorum certified", "check", j.DataDir(2))
	})
}
