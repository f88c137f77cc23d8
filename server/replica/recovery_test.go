package replica_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/statemachine"
)

// adder is an application that adds step to a counter. It caches the counter outside the state.
type adder struct {
	step   int
	note   string       // note is written to the state with each addition, but changes no result.
	glitch *atomic.Bool // glitch makes the next addition wrong.
	cached int
}

func (a *adder) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		switch string(op.Data) {
		case "boom":
			panic("boom")
		case "add":
			a.cached += a.step
			if a.glitch != nil && a.glitch.Swap(false) {
				a.cached += 100
			}
			st.Put([]byte("n"), []byte(strconv.Itoa(a.cached)))
			st.Put([]byte("note"), []byte(a.note))
		}
		r.AddString(strconv.Itoa(a.cached))
	}
}

func (a *adder) Restored(_ uint64, st statemachine.State) error {
	v, _ := st.Get([]byte("n"))
	a.cached, _ = strconv.Atoi(string(v))
	return nil
}

func (a *adder) Read(op []byte, _ statemachine.View, b []byte) ([]byte, bool) {
	if string(op) == "boom" {
		panic("boom")
	}
	return strconv.AppendInt(b, int64(a.cached), 10), string(op) == "get"
}

func (*adder) MaxVersion() uint64 { return 1 }

var everyone = []int{0, 1, 2, 3}

// adderLab returns a running lab whose replicas run the applications that app creates.
func adderLab(t *testing.T, app func(i int) statemachine.StateMachine) *epochLab {
	l := newEpochLab(t, shortEpochs)
	l.app = app
	l.start(everyone...)
	l.awaitVotes(0, everyone...)
	return l
}

func steps(step int) func(int) statemachine.StateMachine {
	return func(int) statemachine.StateMachine { return &adder{step: step} }
}

// wantResult submits an operation, and compares its result.
func (l *epochLab) wantResult(op string, want int) {
	l.t.Helper()
	c := l.client()
	defer c.Close()
	ctx, cancel := context.WithTimeout(l.t.Context(), patience)
	defer cancel()
	if r, err := c.Submit(ctx, []byte(op)); err != nil || string(r.Value) != strconv.Itoa(want) {
		l.t.Fatalf("%q gave %q, %v, want %d:%s", op, r.Value, err, want, l)
	}
}

// count increments the counter from one value to another, checking each result, and then lets all replicas catch up.
func (l *epochLab) count(from, to int) {
	l.t.Helper()
	for n := from + 1; n <= to; n++ {
		l.wantResult("add", n)
	}
	time.Sleep(200 * time.Millisecond)
}

// crash stops replicas, and removes what only a graceful stop writes.
func (l *epochLab) crash(which ...int) {
	l.t.Helper()
	l.stop(which...)
	for _, i := range which {
		if err := os.Remove(filepath.Join(l.file.ReplicaDir(i), "log", "effects")); err != nil {
			l.t.Fatal(err)
		}
	}
}

// wantSilence waits until the replicas refuse to serve, with a reason that contains all the given words.
func (l *epochLab) wantSilence(which []int, words ...string) {
	l.t.Helper()
	for _, i := range which {
		l.await(fmt.Sprintf("replica %d serves nothing, and says %q", i, words), func() bool {
			err := l.replicas[i].Backend().Accepts()
			return err != nil && !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(err.Error(), w) })
		})
		b, ctx := l.replicas[i].Backend(), l.t.Context()
		if _, _, r, err := b.Lookup(ctx, "admin", 0, 1); err == nil {
			l.t.Errorf("replica %d returned the outcome %+v, want a refusal", i, r)
		}
		if _, _, err := b.Receipt(ctx, "", "admin", 1); err == nil {
			l.t.Errorf("replica %d served a request for a receipt, want a refusal", i)
		}
		if err := b.ReadBackup(ctx, 0, 1, func([]byte) error { return nil }); err == nil {
			l.t.Errorf("replica %d served a backup, want a refusal", i)
		}
		read := make(chan bool, 1)
		b.AnswerReads(i, "", [][]byte{[]byte("get")}, func(_ int, _ uint64, _ []byte, ok bool) { read <- ok })
		if <-read {
			l.t.Errorf("replica %d answered a read, want a refusal", i)
		}
		if s, err := b.Status(ctx); err != nil || message.ReplicaStatus(s.GetStatus()) != message.Halted {
			l.t.Errorf("replica %d has the status %v, %v, want halted", i, s.GetStatus(), err)
		}
	}
}

// seal seals the data of the stopped replicas, and makes the result the lab's configuration. Replica i uses the data of
// replica from[i]. It returns the report of whichever replica is sealed first.
func (l *epochLab) seal(epoch uint64, from map[int]int, edit func(*replica.SealOptions)) (first *replica.Sealed) {
	l.t.Helper()
	next := *l.present
	next.Epoch, next.DataDir, next.Sealed = epoch, l.t.TempDir(), nil
	for i, source := range from {
		o := replica.SealOptions{
			Dir: l.file.ReplicaDir(source), Config: &next, Index: i, KeyFile: l.keys[i],
			StateMachine: l.app(i), Borrowed: source != i,
		}
		if edit != nil {
			edit(&o)
		}
		s, err := replica.Seal(o)
		if err != nil {
			l.t.Fatalf("replica %d: %v", i, err)
		}
		if first == nil {
			first = s
		} else if s.State != first.State {
			l.t.Fatalf("the replicas sealed different states: %+v and %+v", s, first)
		}
		next.Sealed = append(next.Sealed, s.Vote)
	}
	l.file, l.present, l.settings = &next, &next, next.Digest()
	return first
}

// sealAsRollback is like seal, for data that Seal must refuse unless it is asked for a rollback.
func (l *epochLab) sealAsRollback(epoch uint64, from map[int]int, edit func(*replica.SealOptions)) *replica.Sealed {
	l.t.Helper()
	now := time.Now()
	return l.seal(epoch, from, func(o *replica.SealOptions) {
		if edit != nil {
			edit(o)
		}
		if _, err := replica.Seal(*o); err == nil || !strings.Contains(err.Error(), "SealOptions.Rollback") {
			l.t.Fatalf("replica %d: got %v, want an error that asks for a rollback", o.Index, err)
		}
		o.Rollback = now
	})
}

// rollBackAt returns an edit for seal that asks for a rollback.
func rollBackAt(now time.Time) func(*replica.SealOptions) {
	return func(o *replica.SealOptions) { o.Rollback = now }
}

var ownData = map[int]int{0: 0, 1: 1, 2: 2, 3: 3}

func TestAnotherProgramKeepsTheAnswersFromBeforeAnOrderlyStop(t *testing.T) {
	longtest.Slow(t)
	simulate(t, func(t *testing.T) {
		l := adderLab(t, steps(1))
		l.count(0, 6) // a stable checkpoint, and batches after it
		l.stop(everyone...)
		l.app = steps(10)
		l.start(0, 1, 2)
		l.awaitVotes(0, 0, 1, 2)
		if err := l.replicas[0].Backend().ReadBackup(t.Context(), 0, 1, func([]byte) error { return nil }); err != nil {
			t.Errorf("cannot back up the stable checkpoint: %v", err)
		}
		l.start(3)
		l.wantResult("add", 16)
		time.Sleep(time.Second)
		for i := range 4 { // restart one replica at a time, with saved effects from both programs
			l.stop(i)
			l.app = steps(100)
			l.start(i)
			l.awaitVotes(0, i)
		}
		l.wantResult("add", 116)
	})
}

func TestAnIdleClusterServesItsStateAfterAnOrderlyRestart(t *testing.T) {
	longtest.Slow(t)
	simulate(t, func(t *testing.T) {
		l := adderLab(t, steps(1))
		l.count(0, 6)
		l.stop(everyone...)
		l.wipe(3)
		l.start(0, 1, 2)
		file := *l.file
		file.ClusterState = config.Existing // it must fetch the state
		l.startWith(&file, 3)
		l.awaitVotes(1, everyone...)
		l.stop(0)
		l.wantResult("add", 7)
	})
}

func TestAReplayThatChangesAnAnswerServesNothing(t *testing.T) {
	longtest.Slow(t)
	simulate(t, func(t *testing.T) {
		l := adderLab(t, steps(1))
		l.count(0, 2) // no checkpoint covers them
		l.crash(everyone...)
		l.app = steps(10)
		l.start(everyone...)
		l.wantSilence(everyone, "batch 1 gives a different answer", `client "admin`, "pbftd recover seal")
		time.Sleep(time.Second) // The replicas establish their links.
		if l.replicas[0].Vouch(1) {
			t.Error("a replica that serves nothing has sent a voucher")
		}
		l.stop(everyone...)

		l.app = steps(1) // the wrong program must have left no trace
		l.start(everyone...)
		l.wantResult("add", 3)
		time.Sleep(time.Second)
		if !l.replicas[0].Vouch(1) {
			t.Error("a healthy replica has sent no voucher")
		}

		l.crash(everyone...)
		l.app = steps(10)
		s := l.sealAsRollback(1, ownData, nil)
		if s.ChangedAt != 1 || !strings.Contains(s.Changed, "batch 1 gives a different answer") {
			t.Errorf("seal reported %+v, want a changed answer in batch 1", s)
		}
		l.start(everyone...)
		l.wantResult("get", 30)
	})
}

func TestAReplicaThatAloneDiffersFetchesTheCertifiedState(t *testing.T) {
	longtest.Slow(t)
	simulate(t, func(t *testing.T) {
		var glitch atomic.Bool
		l := adderLab(t, func(i int) statemachine.StateMachine {
			if i == 3 {
				return &adder{step: 1, glitch: &glitch}
			}
			return &adder{step: 1}
		})
		repaired := func(times uint64) {
			t.Helper()
			l.await("replica 3 has fetched the state, and serves", func() bool {
				s, err := l.replicas[3].Backend().Status(t.Context())
				return err == nil && counter(s, "states_installed") == times && l.replicas[3].Backend().Ready() == nil
			})
		}
		glitch.Store(true)
		l.count(0, 6)
		repaired(1)

		glitch.Store(true) // this time the certificate ends an epoch
		l.count(6, 7)
		l.change(func(c *config.Config) { c.MaxClients++ })
		l.awaitVotes(1, everyone...)
		l.count(7, 8)
		l.await("replica 3 serves", func() bool { return l.replicas[3].Backend().Ready() == nil })

		l.crash(3) // and now its replay differs
		glitch.Store(true)
		l.start(3)
		l.wantSilence([]int{3}, "gives a different answer")
		l.count(8, 13)
		repaired(1)

		l.stop(3, 0)
		l.start(3)
		l.count(13, 22) // its results and its checkpoint votes are needed
	})
}

func TestASplitClusterRefusesRequestsUntilItIsSealed(t *testing.T) {
	longtest.Slow(t)
	skipIfShort(t)
	simulate(t, func(t *testing.T) {
		l := adderLab(t, func(i int) statemachine.StateMachine { return &adder{step: 1, note: strconv.Itoa(i / 2)} })
		l.count(0, 3)
		_ = l.submit("add") // its answers race with the votes for the checkpoint
		l.wantSilence(everyone, "checkpoint 4", "pbftd recover seal")
		l.stop(everyone...)

		l.app = steps(1)
		l.start(0)
		if err := l.awaitEnd(0); err == nil || !strings.Contains(err.Error(), "pbftd recover seal") {
			t.Errorf("the corrected program ended with %v, want an error that mentions pbftd recover seal", err)
		}
		if s := l.seal(1, ownData, nil); s.ChangedAt != 0 || s.Lacks != 0 {
			t.Errorf("seal reported %+v, want no change and no loss", s)
		}
		l.start(everyone...)
		l.wantResult("add", 5)
	})
}

func TestAPanicInAReadFailsOnlyThatRead(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := adderLab(t, steps(1))
		l.count(0, 1)
		c := l.client()
		defer c.Close()
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		r, err := c.Read(ctx, []byte("boom"))
		if !errors.As(err, new(*pbftclient.ApplicationError)) || !bytes.HasPrefix(r.Value, []byte("ERROR")) {
			t.Errorf("the read gave %q, %v, want an ERROR result", r.Value, err)
		}
		l.wantResult("add", 2)
	})
}

// TestSealContinuesAChangedClusterThatLostThreeDisks also raises a version, and replaces the program.
func TestSealContinuesAChangedClusterThatLostThreeDisks(t *testing.T) {
	longtest.Slow(t)
	skipIfShort(t)
	simulate(t, func(t *testing.T) {
		l := adderLab(t, steps(1))
		added := l.add()
		l.awaitVotes(2, 0, 1, 2, 3, added)
		l.change(func(c *config.Config) { c.Nodes[0] = config.Node{Removed: true} })
		members := []int{1, 2, 3, added}
		l.awaitVotes(3, members...)
		l.rotateKey(1)
		l.awaitVotes(4, members...)
		l.count(0, 6)
		l.stop(0, 1, 2, 3, added)

		var out strings.Builder
		if err := replica.Check(l.file.ReplicaDir(1), &out); err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{"epoch 4, with the members [1 2 3 4]", "proofs: 4, up to epoch 4",
			"saved by an orderly stop"} {
			if !strings.Contains(out.String(), want) {
				t.Errorf("check printed\n%swant it to contain %q", &out, want)
			}
		}

		l.app = steps(10)
		now := time.Now()
		s := l.seal(5, map[int]int{1: added, 2: added, 3: added, added: added}, func(o *replica.SealOptions) {
			o.Rollback = now
			o.Config.AppVersion, o.Config.RulesVersion, o.Config.ClusterState = 1, 1, config.Existing
		})
		if s.ChangedAt != 0 || s.Lacks != 0 || !strings.Contains(s.Settings, "change app_version from") ||
			strings.Count(s.Settings, "\n") != 2 {
			t.Errorf("seal reported %+v, want nothing but the two versions", s)
		}
		l.start(members...)
		l.wantResult("add", 16)
		l.rotateKey(2)
		l.awaitVotes(6, members...)
		l.stop(3)
		l.wipe(3)
		l.startWith(l.present, 3)
		l.awaitVotes(7, members...)
		l.stop(1)
		l.wantResult("add", 26)
	})
}

func TestSealKeepsSavedAnswersUnlessToldToReplay(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := adderLab(t, steps(1))
		l.count(0, 6)
		l.stop(everyone...)
		l.app = steps(10)
		s := l.sealAsRollback(1, ownData, func(o *replica.SealOptions) { o.Replay = true })
		if s.ChangedAt != 5 {
			t.Errorf("seal reported %+v, want a change at batch 5, the first after the certified state", s)
		}
		l.start(everyone...)
		l.wantResult("get", 24)
	})
}

func TestSealTrustsAStateThatItCannotVerifyOnlyInARollback(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := adderLab(t, steps(1))
		l.count(0, 1) // No certificate covers this batch.
		l.stop(everyone...)
		l.sealAsRollback(1, map[int]int{1: 0}, nil)
	})
}

func TestSealCountsTheBatchesThatItLacks(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := adderLab(t, steps(1))
		l.count(0, 1)
		l.pass(func(to int, in *consensus.Input) bool { // replica 3 learns of the checkpoint, but fetches nothing
			_, vote := in.Msg.(*message.Checkpoint)
			return to != 3 || vote || in.Kind == consensus.InDurable
		})
		l.count(1, 4)
		l.stop(everyone...)
		if s := l.sealAsRollback(1, map[int]int{3: 3}, nil); s.Executed != 1 || s.Lacks != 3 {
			t.Errorf("seal reported %+v, want Executed = 1 and Lacks = 3", s)
		}
	})
}

// After a crash, the log may hold nothing of an answered batch but the record of its acceptance.
func TestSealKeepsAnAcceptedBatchUnlessToldToDropIt(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := adderLab(t, steps(1))
		l.count(0, 1)
		l.pass(func(to int, in *consensus.Input) bool {
			_, proposal := in.Msg.(*message.PrePrepare)
			return to != 3 || proposal || in.Msg == nil
		})
		l.count(1, 2)
		l.crash(everyone...)
		before := l.file
		if s := l.seal(1, map[int]int{3: 3}, nil); s.Executed != 2 || s.Undecided != 0 {
			t.Errorf("seal reported %+v, want Executed = 2 and nothing undecided", s)
		}

		l.file = before
		upToFirst := func(o *replica.SealOptions) { o.UpTo = new(uint64(1)) }
		if s := l.sealAsRollback(1, map[int]int{3: 3}, upToFirst); s.Executed != 1 || s.Undecided != 1 {
			t.Errorf("seal reported %+v, want Executed = 1 and Undecided = 1", s)
		}
		l.file = before
		for _, name := range []string{"log/answers.0", "log/answers.1"} {
			from, to := filepath.Join(before.ReplicaDir(0), name), filepath.Join(before.ReplicaDir(3), name)
			if err := os.Rename(from, to); err != nil {
				t.Fatal(err)
			}
		}
		if s := l.seal(1, map[int]int{3: 3}, upToFirst); s.Executed != 2 || s.Undecided != 0 {
			t.Errorf("seal reported %+v, want Executed = 2 and nothing undecided", s)
		}
	})
}

func TestANewcomerRefusesAFoundersData(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := adderLab(t, steps(1))
		added := l.add()
		l.stop(0, added)
		dir := l.file.ReplicaDir(added)
		if err := errors.Join(os.RemoveAll(dir), os.Rename(l.file.ReplicaDir(0), dir)); err != nil {
			t.Fatal(err)
		}
		_, err := replica.New(l.options(l.present, added, l.present.Nodes[added]))
		if err == nil || !strings.Contains(err.Error(), "starts with an empty directory") {
			t.Errorf("got %v, want advice to start with an empty directory", err)
		}
	})
}
