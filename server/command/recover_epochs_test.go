//go:build !quick

package command

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// recordOf returns the path of a host's record of its votes.
func (j *joint) recordOf(i int) string {
	return j.path(i, fmt.Sprintf("voted-%x-%d", j.Config.ClusterID[:8], i))
}

// setVotesAside moves all votes into one file, which finish does not find by itself.
func (j *joint) setVotesAside() string {
	names, _ := filepath.Glob(filepath.Join(j.dir, "*", "vote"))
	var text []byte
	for _, name := range names {
		text = append(text, must(os.ReadFile(name))...)
		j.ok(os.Remove(name))
	}

	aside := filepath.Join(j.dir, "stale")
	writeText(j.t, aside, string(text))
	return aside
}

func TestADifferentVoteTakesAHigherEpochEvenAfterALostDisk(t *testing.T) {
	longtest.Slow(t)
	withVotes(t, func(t *testing.T, j *joint) {
		j.vote(0, "begin epoch 2 ", "seal")
		j.vote(0, "begin epoch 3 ", "seal", "--set", "max_batch=999")
		j.vote(0, "begin epoch 3 ", "seal", "--set", "max_batch=999", "--epoch=2")

		j.ok(os.RemoveAll(j.DataDir(0)), os.RemoveAll(filepath.Join(j.Config.DataDir, "recovering", "0")))
		j.finish(0, exitFailed, "no host can finish below its highest vote", "--fetch")
		j.vote(0, "begin epoch 4 ", "seal", j.DataDir(1))

		// The others have a quorum, but would leave host 0 behind.
		remedy, _ := j.advised(1, "--epoch 4")
		for i := 1; i < 4; i++ {
			j.vote(i, "begin epoch 4 ", remedy...)
		}
		for i := range 4 {
			j.finish(i, exitOK, "the replicas [1 2 3] agree", "--fetch")
		}
		j.resume()

		j.halt()
		writeText(t, j.recordOf(0), "{")
		j.refuses(0, "cannot read the record", "seal")
	})
}

func TestAVoteOfARestoreIsRecordedToo(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		first, second := j.path(0, "first"), j.path(0, "second")
		j.save(first)
		for range 10 {
			j.submit("alice", "put k 1", "OK")
		}
		j.save(second)
		j.halt()

		j.vote(0, "begin epoch 1 ", "restore", first, newID)
		j.vote(0, "begin epoch 1 ", "restore", first, newID)
		j.vote(0, "--epoch 2 --rollback ", "restore", second, newID)
		for i := 1; i < 4; i++ {
			j.vote(i, "begin epoch 1 ", "restore", second, newID)
		}
		j.finish(0, exitFailed, "no host can finish below its highest vote")
		j.finish(1, exitFailed, "recover restore "+second)

		for i := 1; i < 4; i++ {
			j.vote(i, "begin epoch 2 ", "restore", second, newID, "--epoch=2")
		}
		j.finishAll()
		j.resume()
	})
}

func TestAVoteOfAnImportIsRecordedToo(t *testing.T) {
	longtest.Slow(t)
	dir := filepath.Join(t.TempDir(), "cluster")
	file := filepath.Join(dir, defaultConfig)
	runs(t, exitOK, "", "init", dir, "--app", "etcd")
	vote := []string{"import", snapshotWith(t), "-c", file, "-i=0"}
	runs(t, exitOK, "begin epoch 1 ", vote...)
	runs(t, exitOK, "begin epoch 1 ", vote...)

	// The operator abandons the vote, so that nothing but the record is left of it.
	changed := mustLoad(t, file)
	live, _ := changed.LocateData(0)
	staging := filepath.Join(filepath.Dir(live), "recovering")
	if err := os.Rename(staging, filepath.Join(dir, "abandoned")); err != nil {
		t.Fatal(err)
	}

	changed.MaxBatch = 999
	writeText(t, file, string(must(changed.YAML())))
	runs(t, exitOK, "begin epoch 2 ", vote...)
	runs(t, exitOK, "begin epoch 7 ", append(vote, "--epoch=7")...)
}

func TestAnImportRefusesAReplicaThatDoesNotExist(t *testing.T) {
	dir := t.TempDir()
	runs(t, exitOK, "", "init", dir, "--app", "etcd")
	runs(t, exitFailed, "index 9 is out of range",
		"import", snapshotWith(t), "-c", filepath.Join(dir, defaultConfig), "-i=9")
}

func TestOneMemberCannotUseUpTheEpochs(t *testing.T) {
	longtest.Slow(t)
	withVotes(t, func(t *testing.T, j *joint) {
		j.refuses(3, "from 2 to 10002", "seal", "--epoch=999999999")

		record := string(must(os.ReadFile(j.recordOf(3))))
		writeText(t, j.recordOf(3), strings.Replace(record, `"epoch": 2`, `"epoch": 999999998`, 1))
		j.vote(3, "begin epoch 999999999 ", "seal")

		j.vote(2, "begin epoch 3 ", "seal", "--set", "max_batch=999")
		j.advised(0, "--epoch 4")
		for i := range 3 {
			j.vote(i, "begin epoch 4 ", "seal", "--epoch=4")
		}
		j.finish(0, exitOK, "the replicas [0 1 2] agree")
	})
}

func TestAHostThatHasFinishedWithStaleVotesCanFollowTheLaterOnes(t *testing.T) {
	longtest.Slow(t)
	withVotes(t, func(t *testing.T, j *joint) {
		stale := j.setVotesAside()
		for i := range 3 {
			j.Restart(i)
		}
		j.submit("alice/other", "put k 1", "OK")
		j.halt()
		for i := range 3 {
			j.vote(i, "begin epoch 3 ", "seal")
		}

		runs(t, exitFailed, "below its highest vote", "recover", "finish", "--fetch", "-c", j.path(0, defaultConfig), stale)
		runs(t, exitOK, "start in epoch 2", "recover", "finish", "-c", j.path(3, defaultConfig), stale)
		for i := range 4 {
			j.finish(i, exitOK, "start in epoch 3", "--fetch", stale)
		}
		j.resume()
		j.submit("alice/later", "get k", "1")
	})
}

func TestAHostAnswersForItsLogEvenAfterItHasFinishedWithoutData(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		before := j.crashAfter("put k 1")
		for i := 1; i < 4; i++ {
			j.vote(i, "", "seal")
		}
		j.finish(0, exitOK, "will fetch", "--fetch")

		for i := 1; i < 4; i++ {
			j.cutPower(i, before, before+1)
			j.vote(i, "begin epoch 3 ", "seal")
		}
		j.finish(0, exitFailed, fmt.Sprintf("may lack batch %d", before+1), "--fetch")
		if c, err := config.Load(j.path(0, defaultConfig)); err != nil || c.Epoch != 2 {
			t.Errorf("the host has left epoch 2 (%v)", err)
		}
	})
}

func TestASealThatRaisesTheIntervalSkipsTheEpochsThatTheOldClusterCanReachFirst(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		last := j.crashAfter()
		earliest := (last+7)/8*8 + 8
		want := fmt.Sprintf("begin epoch %d at batch 128", 2+(128-earliest+2)/3)
		for i := range 4 {
			j.vote(i, want, "seal", "--set", "ckpt_interval=128")
		}
		j.finishAll()
		j.resume()
	})
}

// crashAcrossACheckpoint stops host 3 at a checkpoint, and the others one batch later, with the value 2 in k.
func (j *joint) crashAcrossACheckpoint() {
	time.Sleep(time.Second) // On the fake clock, this lets all replicas catch up.
	for range 8 - j.Status(0).GetLastExecuted()%8 {
		j.submit("alice", "put k 1", "OK")
	}

	before := j.crashAfter("put k 2")
	j.cutPower(3, before, before+1)
}

func TestALateVoteForALaterEpochIsLeftOutOnceSomebodyHasFinished(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		j.crashAcrossACheckpoint()
		for i := range 3 {
			j.vote(i, "", "seal", "--set", "ckpt_interval=128")
		}
		j.finish(0, exitOK, "put the new state")

		j.vote(3, "", "seal", "--set", "ckpt_interval=128")
		j.warnsBefore(1, "do not vote again", "NAME.vote")
		j.ok(os.Remove(j.path(3, "vote")))
		j.finish(1, exitOK, "put the new state")
	})
}

func TestAQuorumDoesNotLeaveBehindAHostWhoseShorterLogSkipsMoreEpochs(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		j.crashAcrossACheckpoint()
		for i := range 4 {
			j.vote(i, "", "seal", "--set", "ckpt_interval=128")
		}

		for i := range 3 {
			remedy, _ := j.advised(i, "--epoch")
			j.vote(i, "", remedy...)
		}
		for i := range 3 {
			j.finish(i, exitOK, "put the new state")
		}
		j.finish(3, exitOK, "will fetch", "--fetch")
		j.resume()
		j.submit("alice/later", "get k", "2")
	})
}

// overtakeProposal strands a proposal at the primary, and lets the backups begin a view without it.
func (j *joint) overtakeProposal() (primary int, backups []int) {
	_, primary, backups = j.strandProposal()
	j.Config.ViewChangeTimeout = time.Second
	for _, i := range backups {
		j.Restart(i)
	}
	j.submit("alice/other", "put k answered", "OK")
	j.crash()
	return primary, backups
}

func TestOnlyTheHostThatIsBehindHasMoreToDo(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		primary, backups := j.overtakeProposal()
		for i := range 4 {
			j.vote(i, "", "seal")
		}
		for _, i := range backups {
			j.finish(i, exitOK, "put the new state")
		}
		j.finish(primary, exitFailed, "Only this host has more to do")
		j.finish(primary, exitOK, "will fetch", "--fetch")
		j.resume()
		j.submit("alice/later", "get k", "answered")
	})
}

func TestACopyCannotSupersedeABatchByItsOwnWord(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		primary, backups := j.overtakeProposal()
		forge := func(i int, edit func(*message.ViewChange)) {
			j.editLog(i, func(r *consensus.Record) bool {
				for k := 0; r.Kind == consensus.RecNewView && k < len(r.Set); k++ {
					edit(r.Set[k])
				}
				return true
			})
		}

		forge(backups[0], func(m *message.ViewChange) { m.Signature[0]++ })
		j.refuses(primary, "is forged", "seal", j.DataDir(backups[0]))

		// Without the view, only the lender's word says that a rival was committed.
		j.editLog(backups[1], func(r *consensus.Record) bool {
			return r.Kind != consensus.RecNewView && r.Kind != consensus.RecViewChange
		})
		j.refuses(primary, `"put k stranded"`, "seal", j.DataDir(backups[1]))

		j.vote(primary, "", "seal", j.DataDir(backups[2]))
	})
}

func TestASealWarnsIfTheQuorumsNeedNotOverlap(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		j.halt()
		const warning = "the new quorum need not include"
		key := strings.TrimSpace(runs(t, exitOK, "created", "key", j.path(3, "newcomer.pem")))
		j.vote(0, warning, "seal", "--remove=3", "--address=4=127.0.0.9:22900", "--replica-key=4="+key)
		if report := j.vote(0, "", "seal"); strings.Contains(report, warning) {
			t.Errorf("the members are the same, but the report is:\n%s", report)
		}
	})
}

func TestTheRecordOfVotesKeepsItsFormat(t *testing.T) {
	v, err := readRecord(filepath.Join("testdata", "voted"))
	if err != nil {
		t.Fatal(err)
	}
	if v.Epoch != 1 || v.Finished != 1 || v.First != 128 || v.Log.Last() != 1 || v.State == [32]byte{} {
		t.Errorf("the record is %+v, with the log %+v", v, v.Log)
	}
}
