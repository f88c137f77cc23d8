//go:build !quick

package command

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// withVotes runs a test on a stopped cluster whose hosts have all voted for a seal.
func withVotes(t *testing.T, test func(*testing.T, *joint)) {
	withJoint(t, func(t *testing.T, j *joint) {
		j.halt()
		for i := range 4 {
			j.vote(i, "", "seal")
		}
		test(t, j)
	})
}

func TestFetchKeepsAStateThatTheQuorumVotedFor(t *testing.T) {
	longtest.Slow(t)
	withVotes(t, func(t *testing.T, j *joint) {
		for i := range 4 {
			if j.finish(i, exitOK, "agree", "--fetch"); !exists(j.DataDir(i)) {
				t.Fatalf("host %d has deleted the state that the cluster needs", i)
			}
		}
		j.resume()
	})
}

func TestARepeatedCommandPrintsTheVoteAgain(t *testing.T) {
	longtest.Slow(t)
	withVotes(t, func(t *testing.T, j *joint) {
		want, err := os.ReadFile(j.path(0, "vote"))
		j.ok(err)
		got := runs(t, exitOK, "", "recover", "seal", "-c", j.path(0, defaultConfig))
		if got != string(want) {
			t.Errorf("the shell would replace the saved vote with %q", got)
		}
	})
}

func TestAnInterruptedFinishCanOnlyBeCompleted(t *testing.T) {
	longtest.Slow(t)
	withVotes(t, func(t *testing.T, j *joint) {
		for i := range 4 {
			live := j.DataDir(i)
			staged := filepath.Join(filepath.Dir(live), "recovering", filepath.Base(live))
			vote, err := os.ReadFile(staged + pendingSuffix)
			j.finish(i, exitOK, "agree")
			// Undo the second rename on every host, and the first one on half of them.
			j.ok(err, os.MkdirAll(filepath.Dir(staged), 0o700), os.Rename(live, staged))
			writeText(t, staged+pendingSuffix, string(vote))
			if i < 2 {
				j.ok(os.Rename(live+".old-1", live))
			}
			runs(t, exitFailed, "was interrupted", "recover", "seal", "-c", j.path(i, defaultConfig))
			j.finish(i, exitOK, "agree")
		}
		j.resume()
	})
}

func TestFinishDoesNotReplaceDataOfTheRestoredCluster(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		j.save(j.path(0, "backup"))
		for range 60 { // The old cluster gets further than the new one will.
			j.submit("alice", "put colour red", "OK")
		}
		j.halt()
		for i := range 4 {
			j.vote(i, "", "restore", j.path(0, "backup"), newID)
		}
		staged := filepath.Join(j.Config.DataDir, "recovering")
		j.ok(storage.Copy(staged, staged+"-copy"))
		for i := range 4 {
			j.finish(i, exitOK, "agree")
		}
		// Host 0 loses power between the two renames, and then starts its replica, which fetches the state.
		j.ok(os.RemoveAll(j.DataDir(0)), os.Rename(staged+"-copy", staged))
		j.resume()
		j.halt()
		j.finish(0, exitFailed, "has already reached epoch")
		j.vote(0, "", "seal") // What is left of that attempt must not block the next recovery.
	})
}

func TestARemovedReplicaDoesNotFinish(t *testing.T) {
	longtest.Slow(t)
	withVotes(t, func(t *testing.T, j *joint) {
		key := strings.TrimSpace(runs(t, exitOK, "created", "key", j.path(3, "newcomer.pem")))
		for i := range 3 {
			j.vote(i, "", "seal", "--remove=3", "--address=4=127.0.0.9:22900", "--replica-key=4="+key)
		}
		j.finish(3, exitFailed, "without replica 3", "--fetch")
		j.finish(3, exitFailed, "without replica 9", "--fetch", "-i=9")
	})
}

func TestASealFollowsALinkToTheHostsOwnData(t *testing.T) {
	longtest.Slow(t)
	withVotes(t, func(_ *testing.T, j *joint) {
		disk := j.DataDir(0) + "-disk"
		j.ok(os.Rename(j.DataDir(0), disk), os.Symlink(disk, j.DataDir(0)))
		j.vote(0, "", "seal")
		j.finish(0, exitOK, "was a link to "+disk)
	})
}

func TestBorrowedDataMustNotLinkToTheHostsFiles(t *testing.T) {
	longtest.Slow(t)
	withVotes(t, func(t *testing.T, j *joint) {
		j.ok(os.Symlink(j.Keys[1], filepath.Join(j.DataDir(0), "notes")))
		args := []string{"recover", "seal", j.DataDir(0), "--borrowed", "-i=1", "-c", j.path(1, defaultConfig)}
		runs(t, exitFailed, "is a link or a special file", args...)
	})
}

func TestASealRefusesACopyThatIsBehindTheHostsOwnData(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		j.halt()
		stale := j.DataDir(0) + "-copy"
		j.ok(storage.Copy(j.DataDir(0), stale))
		j.RestartAll()
		j.submit("alice", "put colour red", "OK")
		j.halt()
		const warning = "this host's own data goes on to batch"
		j.refuses(1, warning, "seal", stale, "--borrowed")
		j.vote(1, warning, "seal", stale, "--borrowed", "--accept-loss")
		if got := j.vote(2, "", "seal", j.DataDir(0), "--borrowed"); strings.Contains(got, warning) {
			t.Errorf("the copy is up to date, but the report is:\n%s", got)
		}
	})
}

func TestAHostDoesNotVoteWhileItsReplicaRuns(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		j.save(j.path(0, "backup"))
		runs(t, exitFailed, "must be stopped", "recover", "restore", j.path(0, "backup"), "-c", j.path(0, defaultConfig))
	})
}

func TestTheSuggestedCommandsRepeatTheFlagsThatTheyNeed(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		j.save(j.path(0, "backup"))
		j.halt()
		dir := j.path(0, "new disk")
		got := j.vote(0, "--history=false >NAME.vote",
			"restore", j.path(0, "backup"), "--history=false", "-i=0", "--data-dir", dir)
		if want := " --index 0 --data-dir '" + dir + "' *.vote"; !strings.Contains(got, want) {
			t.Errorf("the report lacks %q:\n%s", want, got)
		}
	})
}

func FuzzReadBallot(f *testing.F) {
	own, err := config.Parse(defaultConfig, config.Local())
	if err != nil {
		f.Fatal(err)
	}
	p := plan{Cluster: own.ClusterID, Of: own.ClusterID, Epoch: 1, Settings: string(config.EncodeValues(own.Shared()))}
	unsigned := base64.StdEncoding.EncodeToString(make([]byte, 2+8+32+crypto.SignatureSize))
	f.Add(p.sign(crypto.DevelopmentSigner(p.Cluster, 0), unsigned))
	f.Fuzz(func(t *testing.T, data []byte) {
		if _, err := readBallot(data, own); err == nil {
			t.Error("a ballot was accepted although nobody has signed its vote")
		}
	})
}
