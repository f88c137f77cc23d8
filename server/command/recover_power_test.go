//go:build !quick

package command

import (
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"regexp"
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
	"github.com/pbft-go/pbft/server/internal/storage/file"
	"github.com/pbft-go/pbft/server/internal/storage/wal"
)

// editLog rewrites a stopped replica's log with the records for which keep returns true, and any added ones. It
// also deletes the files that a replica does not sync before it answers.
func (j *joint) editLog(i int, keep func(*consensus.Record) bool, added ...consensus.Record) {
	j.t.Helper()
	options := wal.Options{
		FS:           file.OS(),
		Dir:          filepath.Join(j.DataDir(i), "log"),
		Cluster:      j.Config.ClusterID,
		Limits:       message.Limits{MaxBatch: math.MaxInt, MaxBatchBytes: math.MaxInt, Signed: true},
		SegmentBytes: 1 << 20,
	}

	var records []consensus.Record
	take := func(record *consensus.Record) error {
		if keep(record) {
			records = append(records, *record)
		}
		return nil
	}
	log, err := wal.Open(options, take)
	j.ok(err)
	j.ok(log.Close(), os.RemoveAll(options.Dir))

	log, err = wal.Open(options, take)
	j.ok(err)
	j.ok(log.Append(append(records, added...)), log.Close())
}

// cutPower leaves nothing of the batches after last but the records of their acceptance, which is all that a replica
// syncs before it answers. The batches in missed have not reached the replica at all.
func (j *joint) cutPower(i int, last uint64, missed ...uint64) {
	j.t.Helper()
	j.editLog(i, func(record *consensus.Record) bool {
		return record.N <= last || (record.Kind == consensus.RecAccept && !slices.Contains(missed, record.N))
	})
}

// crash stops the idle cluster, and undoes what a graceful stop writes, such as the handover of the primary.
func (j *joint) crash() {
	j.t.Helper()
	time.Sleep(5 * time.Second) // On the fake clock, this lets all replicas catch up.
	data := j.Config.DataDir
	image := filepath.Join(j.dir, "image")
	j.ok(storage.Copy(data, image))

	j.Stop()
	j.ok(os.RemoveAll(data), os.Rename(image, data))
}

// crashAfter submits each operation in a batch of its own, stops the cluster, and returns the batch before the first.
func (j *joint) crashAfter(ops ...string) (before uint64) {
	j.t.Helper()
	time.Sleep(time.Second) // On the fake clock, this lets all replicas catch up.
	before = j.Status(0).GetLastExecuted()
	for _, op := range ops {
		j.submit("alice", op, "OK")
	}
	j.crash()
	return before
}

// borrow makes some hosts lose their data, and vote for that of a survivor.
func (j *joint) borrow(survivor int, hosts ...int) {
	j.t.Helper()
	for _, i := range hosts {
		j.ok(os.RemoveAll(j.DataDir(i)))
		j.vote(i, "", "seal", j.DataDir(survivor), "--borrowed")
	}
}

func (j *joint) finishAll(flags ...string) {
	j.t.Helper()
	for i := range 4 {
		j.finish(i, exitOK, "put the new state in "+j.DataDir(i), flags...)
	}
}

// refusal returns the report of a finish that must fail.
func (j *joint) refusal(i int) string {
	j.t.Helper()
	votes, _ := filepath.Glob(filepath.Join(j.dir, "*", "vote"))
	b := newTestbed(0, untilEnd)
	code := b.main(append([]string{"recover", "finish", "-c", j.path(i, defaultConfig)}, votes...))
	if code != exitFailed {
		j.t.Fatalf("exit code %d, want a refusal:\n%s", code, b.stderr.String())
	}
	return b.stderr.String()
}

// warnsBefore checks that a failing finish prints a warning before the advice that it qualifies.
func (j *joint) warnsBefore(i int, warning, advice string) {
	j.t.Helper()
	report := j.refusal(i)
	if before, _, found := strings.Cut(report, advice); !found || !strings.Contains(before, warning) {
		j.t.Errorf("host %d: want %q, and then %q:\n%s", i, warning, advice, report)
	}
}

// advised returns the arguments of the command with the given word that a failing finish recommends to host i, and the
// replica whose data it recommends, or -1.
func (j *joint) advised(i int, word string) (args []string, lender int) {
	j.t.Helper()
	report := j.refusal(i)
	match := regexp.MustCompile(`recover (seal.*` + word + `.*) >NAME.vote`).FindStringSubmatch(report)
	if match == nil {
		j.t.Fatalf("want a refusal that recommends %s:\n%s", word, report)
	}
	if strings.Contains(report, "Two histories") {
		j.t.Errorf("logs that merely end at different batches are taken for two histories:\n%s", report)
	}

	lender = -1
	command := strings.ReplaceAll(match[1], "'", "")
	if m := lenderAdvice.FindStringSubmatch(report); m != nil {
		lender = int(m[1][0] - '0')
		command = strings.Replace(command, "COPY", j.DataDir(lender), 1)
	}
	return strings.Fields(command), lender
}

// borrowAsAdvised makes all hosts vote for the data that a failing finish recommends to host i.
func (j *joint) borrowAsAdvised(i, wantLender int) {
	j.t.Helper()
	command, lender := j.advised(i, "COPY")
	if lender != wantLender {
		j.t.Fatalf("the advice is to borrow from replica %d, want %d", lender, wantLender)
	}
	for host := range 4 {
		j.vote(host, "", command...)
	}
}

func TestASealKeepsAnsweredWritesAfterAPowerCut(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		before := j.crashAfter("put k 1", "put k 2")
		j.cutPower(0, before)
		j.cutPower(1, before+1)

		j.vote(0, filepath.Join(j.Config.DataDir, "recovering", "0"), "seal", rollBack)
		j.vote(1, "", "seal", rollBack)
		j.borrow(0, 2, 3)
		j.finishAll()

		j.resume()
		j.submit("alice/later", "get k", "2")
	})
}

func TestAQuorumCannotDropWhatOneSurvivorHasAccepted(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		before := j.crashAfter("put k 1", "put k 2")
		j.cutPower(0, before, before+2)
		j.cutPower(1, before)

		j.refuses(1, `"put k 2"`, "seal", j.DataDir(0), "--borrowed")
		j.vote(0, "", "seal", rollBack)
		j.borrow(0, 2, 3)
		j.finish(1, exitFailed, `"put k 2"`, "--fetch")
		j.vote(1, "", "seal")
		j.finish(2, exitFailed, "replica 1 says that it had accepted")

		j.borrowAsAdvised(2, 1)
		j.finishAll()

		j.resume()
		j.submit("alice/later", "get k", "2")
	})
}

func TestEachRemedyForAnEvenSplitWorks(t *testing.T) {
	longtest.Slow(t)
	for name, restart := range map[string]bool{"restart": true, "borrow": false} {
		t.Run(name, func(t *testing.T) {
			withJoint(t, func(_ *testing.T, j *joint) {
				before := j.crashAfter("put k 1", "put k 2")
				for i, missed := range [][]uint64{{before + 2}, nil, nil, {before + 2}} {
					j.cutPower(i, before, missed...)
					j.vote(i, "", "seal", "--set", "ckpt_interval=4")
				}

				if restart {
					remedy, _ := j.advised(0, "--epoch")
					j.RestartAll()
					j.halt()
					for i := range 4 {
						j.vote(i, "ckpt_interval", remedy...)
					}
				} else {
					j.borrowAsAdvised(0, 1)
				}
				j.finishAll()

				j.resume()
				if !restart { // Running replicas may decide either way, since only two have the batch.
					j.submit("alice/later", "get k", "2")
				}
			})
		})
	}
}

func TestASealNamesTheRequestsThatItCannotExecute(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		before := j.crashAfter("put k 1", "put k 2", "put k 3")
		j.cutPower(0, before, before+2)
		j.cutPower(1, before)
		j.editLog(1, func(record *consensus.Record) bool {
			if record.N == before+2 {
				record.Batch = nil
			}
			return true
		})
		j.cutPower(2, before, before+2, before+3)

		j.refuses(0, `of client "alice", "put k 3"`, "seal")
		j.refuses(1, fmt.Sprintf("batch %d: its requests are not in this log", before+2), "seal")
		for i := range 3 {
			j.vote(i, "", "seal", rollBack, "--accept-loss")
		}
		j.borrow(2, 3)
		j.finish(3, exitFailed, "replica 0 says that it had accepted")
		j.finishAll("--accept-loss")

		j.resume()
		j.submit("alice/later", "get k", "1")
	})
}

// strandProposal stops the cluster with a batch that only its primary has accepted. It returns the last committed
// batch, the primary and the backups.
func (j *joint) strandProposal() (last uint64, primary int, backups []int) {
	time.Sleep(time.Second)
	primary = int(j.Status(0).GetPrimary())
	last = j.crashAfter("put k stranded")

	j.cutPower(primary, last)
	for i := range 4 {
		if i != primary {
			j.cutPower(i, last, last+1)
			backups = append(backups, i)
		}
	}
	return last, primary, backups
}

func TestASealIgnoresABatchThatANewViewHasPassedOver(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		last, _, _ := j.strandProposal()
		j.RestartAll() // The primary gives up its view.
		j.crash()

		for i := range 4 {
			j.cutPower(i, last)
			j.vote(i, fmt.Sprintf("the batches up to %d\n", last), "seal")
		}
		j.finishAll()
		if dump := runs(t, exitOK, "", "dump", j.DataDir(0)); strings.Contains(dump, "stranded") {
			t.Errorf("the seal has executed a superseded batch: %s", dump)
		}
	})
}

func TestTheSurvivorOfTheLaterViewPrevails(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		last, primary, backups := j.strandProposal()
		j.Config.ViewChangeTimeout = time.Second
		for _, i := range backups {
			j.Restart(i)
		}
		j.submit("alice/other", "put k answered", "OK")
		j.crash()
		j.cutPower(backups[0], last)

		j.vote(primary, "", "seal", rollBack)
		j.vote(backups[0], "", "seal", rollBack)
		j.borrow(primary, backups[1:]...)
		j.borrowAsAdvised(primary, backups[0])
		j.finishAll()

		j.resume()
		j.submit("alice/later", "get k", "answered")
	})
}

func TestASealKeepsAnAcceptedChangeOfTheSettings(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		// The change saves a later state, so keep the disk as it was before.
		before := j.crashAfter()
		j.ok(os.CopyFS(j.path(0, "disk"), os.DirFS(j.DataDir(0))))
		j.RestartAll()
		admin := j.AdminClient()
		change, err := admin.PlanChange(ctx, func(c *config.Config) error { return c.SetAgreed("max_batch", "777") })
		j.ok(err)
		_, err = admin.Reconfigure(ctx, change)
		j.ok(err)
		j.crash()

		j.editLog(0, func(record *consensus.Record) bool {
			return record.N <= before || (record.Kind == consensus.RecAccept && record.N <= before+4)
		})
		log := j.path(0, "disk/log")
		j.ok(os.RemoveAll(log), os.Rename(filepath.Join(j.DataDir(0), "log"), log))
		j.ok(os.RemoveAll(j.DataDir(0)), os.Rename(j.path(0, "disk"), j.DataDir(0)))
		held, err := offline.Examine(j.DataDir(0), io.Discard)
		j.ok(err)
		if held.Committed != before {
			t.Fatalf("the disk has committed batch %d, want %d", held.Committed, before)
		}

		j.vote(0, "max_batch", "seal", rollBack)
		j.borrow(0, 1, 2, 3)
		j.finishAll()
		j.resume()
		if j.Config.MaxBatch != 777 {
			t.Errorf("max_batch is %d after the seal, want 777", j.Config.MaxBatch)
		}
	})
}

func TestAVoteCountsWithoutItsTailButNotWithAnEditedOne(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		_, primary, backups := j.strandProposal()
		for i := range 4 {
			j.vote(i, "", "seal")
		}
		name := j.path(primary, "vote")
		text := string(must(os.ReadFile(name)))
		at := strings.Index(text, "-----BEGIN "+tailType)

		writeText(t, name, text[:at]) // This is also all that release 0.5 reads.
		j.finish(backups[0], exitFailed, "would be lost")

		block, _ := pem.Decode([]byte(text[at:]))
		block.Bytes[19]-- // This is the lowest byte of the view.
		writeText(t, name, text[:at]+string(pem.EncodeToMemory(block)))
		j.finish(backups[0], exitOK, "edited or damaged")
	})
}
