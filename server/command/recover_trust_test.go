//go:build !quick

package command

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/offline"
	"github.com/pbft-go/pbft/server/internal/storage"
)

const forgedOp = "put colour forged"

// An invention is a batch that a member adds to its own log. It repeats the last request, unless it is unsigned.
type invention struct{ unsigned, committed bool }

func (j *joint) invent(i int, lie invention) {
	var header message.Header
	var group request.GroupView
	var view uint64
	accepted := map[uint64]consensus.Record{}
	j.editLog(i, func(r *consensus.Record) bool {
		if r.Kind == consensus.RecAccept || r.Kind == consensus.RecNewView {
			view = r.View
		}
		if r.Kind == consensus.RecAccept {
			accepted[r.N] = *r
		}
		if r.Batch != nil && r.N > header.N {
			header = r.Batch.Header
		}
		if r.Batch != nil && len(r.Batch.Groups) > 0 {
			group = r.Batch.Groups[0]
		}
		return true
	})

	if lie.unsigned {
		forged := request.Group{
			Client:    string(group.Client),
			Session:   group.Session,
			Requests:  []request.Request{{Number: group.FirstNumber() + 1, Kind: request.KindOperation, Op: []byte(forgedOp)}},
			Signature: group.Signature,
		}
		var err error
		group, err = request.ParseGroup(forged.Append(nil))
		j.ok(err)
	}

	header.N++
	batch := message.NewBatch(j.Config.ClusterID, header, []request.GroupView{group})
	accept := consensus.Record{Kind: consensus.RecAccept, N: header.N, View: view, Digest: batch.Digest, Batch: batch}
	accepted[header.N] = accept
	records := []consensus.Record{accept}

	held, _, _ := offline.ExamineLog(j.DataDir(i))
	for n := held.Committed + 1; lie.committed && n <= header.N; n++ {
		commit := consensus.Record{Kind: consensus.RecCommitted, N: n, View: view, Digest: accepted[n].Digest}
		records = append(records, commit)
	}
	j.editLog(i, func(*consensus.Record) bool { return true }, records...)
}

func (j *joint) wantHistoryWithout(i int, op string) {
	j.t.Helper()
	if history := runs(j.t, exitOK, "", "dump", j.DataDir(i)); strings.Contains(history, op) {
		j.t.Errorf("host %d has executed %q: %s", i, op, history)
	}
}

func TestACopyCannotAddAnUnsignedRequest(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		j.crash()
		j.invent(2, invention{unsigned: true, committed: true})
		j.invent(3, invention{unsigned: true})

		j.refuses(0, "signature that does not verify", "seal", j.DataDir(2), "--borrowed")
		for _, i := range []int{0, 1, 3} {
			j.vote(i, "signature that does not verify", "seal", j.DataDir(3), "--borrowed", rollBack)
		}
		j.finish(0, exitOK, "you are trusting replica 3")
		j.wantHistoryWithout(0, forgedOp)
	})
}

func TestAQuorumWithItsOwnDataIsNeverSentToTheOneWhoClaimsMost(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		j.crash()
		j.invent(3, invention{})
		for i := range 4 {
			j.vote(i, "", "seal")
		}
		j.finish(0, exitFailed, "replica 3 says that it had accepted")

		j.invent(3, invention{unsigned: true, committed: true})
		j.vote(3, "", "seal")
		advice := j.refusal(1)
		if strings.Contains(advice, "COPY") || !strings.Contains(advice, "leave the other votes out") {
			t.Errorf("the advice is:\n%s", advice)
		}

		j.ok(os.Remove(j.path(3, "vote")))
		j.finish(1, exitOK, "the replicas [0 1 2] agree")
	})
}

func TestABorrowerChecksTheCertificate(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		j.crashAfter(strings.Split(strings.Repeat("put k 1,", 9)+"put k 2", ",")...)
		j.ok(os.RemoveAll(j.DataDir(0)))
		alter := func(i int, edit func(*message.Checkpoint)) {
			j.editLog(i, func(r *consensus.Record) bool {
				for k := 0; r.Kind == consensus.RecStable && k < len(r.Certificate.Votes); k++ {
					edit(&r.Certificate.Votes[k])
				}
				return true
			})
		}

		alter(1, func(vote *message.Checkpoint) { vote.Digest[0]++ })
		j.refuses(0, "not the one that a quorum certified", "seal", j.DataDir(1), "--borrowed")
		alter(2, func(vote *message.Checkpoint) { vote.Signature[0]++ })
		j.refuses(0, "cannot be genuine", "seal", j.DataDir(2), "--borrowed")

		j.vote(0, "replica 1's data with the whole state", "seal", j.DataDir(1), "--borrowed", "--replay")
		j.vote(0, "the state before them is verified", "seal", j.DataDir(3), "--borrowed")
	})
}

func TestABorrowerDoesNotBelieveSavedEffects(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		j.submit("alice", "put k 1", "OK")
		j.submit("alice", "delete k", "OK")
		j.submit("alice", "put k 2", "OK")
		j.halt()

		// According to these effects, the last batch deletes the key too.
		disk, err := storage.Inspect(j.DataDir(3), execution.Expendable)
		j.ok(err)
		effects, err := disk.ReadEffects()
		j.ok(err)
		effects[len(effects)-1].Data = effects[len(effects)-2].Data
		j.ok(disk.WriteEffects(effects), disk.Close())

		j.vote(0, "", "seal", rollBack)
		j.vote(3, "", "seal", rollBack)
		j.borrow(3, 1, 2)
		j.finish(0, exitOK, "the replicas [0 1 2] agree")
	})
}

// The histories part after a checkpoint, and the longer one is far beyond the digests in the survivor's vote.
func TestALongerHistoryDoesNotContainAShorterOne(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		j.halt()
		for i := 1; i < 4; i++ {
			j.ok(storage.Copy(j.DataDir(i), j.path(i, "snapshot")))
		}
		j.RestartAll()
		j.submit("alice", "put k original", "OK")
		j.halt()

		j.Config.ViewChangeTimeout = time.Second
		for i := 1; i < 4; i++ {
			j.ok(os.RemoveAll(j.DataDir(i)), storage.Copy(j.path(i, "snapshot"), j.DataDir(i)))
			j.Restart(i)
		}
		for n := range 40 {
			j.submit("alice/other", fmt.Sprint("put k ", n), "OK")
		}
		j.halt()

		j.refuses(0, "two histories", "seal", j.DataDir(1), "--borrowed")
		j.refuses(0, "repeat with --accept-loss", "seal", j.DataDir(1), "--borrowed")
		for i := range 3 {
			j.vote(i, "", "seal")
		}
		j.warnsBefore(1, `"Two histories"`, "let them catch up")

		j.vote(3, "", "seal")
		j.finish(1, exitFailed, "replica 0 says that it had committed another batch")
		j.warnsBefore(1, `"Two histories"`, "let them catch up")
		j.warnsBefore(0, `"Two histories"`, "finish --fetch")

		held, _, err := offline.ExamineLog(j.DataDir(0))
		j.ok(err, offline.NoteHalt(j.DataDir(0), held.Committed))
		j.finish(0, exitFailed, "two histories", "--fetch")
		j.finish(0, exitFailed, "prints all committed requests", "--fetch")

		j.vote(0, "", "seal", rollBack, "--epoch=3")
		for i := 1; i < 4; i++ {
			j.vote(i, "", "seal", j.DataDir(0), "--borrowed", "--accept-loss")
		}
		j.finishAll("--accept-loss")
		if notes, _ := filepath.Glob(filepath.Join(j.Config.DataDir, "?", "halted")); notes != nil {
			t.Errorf("the new directories have the files %q", notes)
		}
		j.resume()
		j.submit("alice/later", "get k", "original")
	})
}

func TestUpToAloneDropsNothingThatMayHaveBeenAnswered(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		before := j.crashAfter("put k 1")
		j.cutPower(0, before)
		limit := fmt.Sprint("--up-to=", before)
		j.refuses(0, `"put k 1"`, "seal", limit)
		j.vote(0, `"put k 1"`, "seal", limit, "--accept-loss")
	})
}
