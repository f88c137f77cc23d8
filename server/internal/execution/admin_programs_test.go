package execution

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/testing/stubprogram"
)

// The vectors in server/replica/testdata/results/programs.txt pin the decisions on programs, and what they store.

func withPrograms(c *Config) {
	withQuorum(c)
	c.RulesVersion = rules.ProgramsSince
	c.Limits.Programs = true
}

func programCouncil(t *testing.T) (*lab, *council) {
	l := newLab(t, stubprogram.New(), withPrograms)
	return l, &council{t: t, run: l.exec}
}

func sourceDigest(source string) crypto.Digest { return sha256.Sum256([]byte(source)) }

// largestProgram returns a source of the maximum size.
func largestProgram(name string) string {
	return (name + "\n" + text(request.MaxProgram))[:request.MaxProgram]
}

func programOp(e *Engine, source string) []byte {
	return (&request.Program{From: e.Program().Digest, Source: source}).AppendOp(nil)
}

// enactProgram has two administrators approve a program, which the next batch will try.
func (c *council) enactProgram(e *Engine, source string) {
	c.t.Helper()
	result := c.approve(1, c.ask(0, programOp(e, source)))
	if _, ok := rules.ApprovedIn(result); !ok {
		c.t.Fatalf("the last approval got %q", result)
	}
}

func TestAnIdleClusterWakesOnceToActivateAProgram(t *testing.T) {
	l, c := programCouncil(t)
	c.enactProgram(l.Engine, "first")
	approved := l.lastN
	if _, answered := l.Answer(nil); answered {
		t.Error("a read was answered although a program is waiting")
	}

	if out := l.Execute(&consensus.Exec{N: approved + 1}); out.Executed.WakeUS != 1 {
		t.Fatalf("after a null batch, the core is told to wake at %d, want at once", out.Executed.WakeUS)
	}
	if out := l.exec(); out.Executed.WakeUS != 0 || l.Program().Since != approved+2 {
		t.Fatalf("an empty batch left the program %+v and a wake-up at %d", l.Program(), out.Executed.WakeUS)
	}

	if got, _ := l.Answer(nil); string(got) != "first" {
		t.Errorf("a read got %q, want the new program's answer", got)
	}
	if got, answered := l.AnswerAt(approved, "", nil); answered {
		t.Errorf("a read of a batch before the activation got %q", got)
	}
}

func TestAGrantEndsTheBatchesForWhichAProgramCanAnswer(t *testing.T) {
	l, c := programCouncil(t)
	c.enactProgram(l.Engine, "first")
	l.exec()
	before := l.lastN
	l.exec()
	if _, answered := l.AnswerAt(before, "", nil); !answered {
		t.Fatal("a read was refused although nothing has changed")
	}

	grant := grantFor("shop", 6, request.RightSubmit, 1)
	c.approve(1, c.ask(0, grant.AppendOp(nil)))
	if _, answered := l.AnswerAt(before, "shop", nil); answered {
		t.Error("a read of an earlier batch was answered with today's organisations")
	}
}

func TestAFullStateDoesNotPreventAReplacement(t *testing.T) {
	l, c := programCouncil(t)
	l.store.Put([]byte("key"), []byte(text(100)))
	l.store.SetLimit(10)
	size := l.StateBytes()

	for _, name := range []string{"first", "second"} {
		c.enactProgram(l.Engine, largestProgram(name))
		l.exec()
		if got, _ := l.Answer(nil); string(got) != name || l.StateBytes() != size {
			t.Errorf("the program is %q and the state has %d bytes, want %q and %d", got, l.StateBytes(), name, size)
		}
	}
}

func TestAProgramsTimersStayUntilItRemovesThem(t *testing.T) {
	l, _ := programCouncil(t)
	for i, key := range []string{"b", "a"} {
		if err := l.store.SetTimer([]byte(key), int64(i)); err != nil {
			t.Fatal(err)
		}
	}

	for range 2 {
		if due := l.exec().Fired; len(due) != 2 || string(due[0].Key) != "b" {
			t.Fatalf("the due timers are %v, want b and a", due)
		}
	}
}

func TestAFailedMigrationCannotSpoilTheTrail(t *testing.T) {
	l, c := programCouncil(t)
	c.enactProgram(l.Engine, "fail \xff"+strings.Repeat("é", 5000))

	changes := l.exec().Acts[0].Changes
	if got := changes[len(changes)-1].After; len(got) != rules.MaxFailure || !utf8.ValidString(got) {
		t.Errorf("the trail has the error %q, want %d bytes of UTF-8", got, rules.MaxFailure)
	}
}

func TestAnApplicationThatIgnoresAProgramDoesNotKeepTheClusterAwake(t *testing.T) {
	l := newLab(t, &echo{}, withPrograms)
	c := &council{t: t, run: l.exec}
	c.enactProgram(l.Engine, "first")

	out := l.exec()
	if out.Executed.WakeUS != 0 || !strings.Contains(fmt.Sprint(out.Acts), "the application does not run programs") {
		t.Errorf("the core is told to wake at %d after the acts %v", out.Executed.WakeUS, out.Acts)
	}
}

func TestOneAdministratorCannotObstructWithPrograms(t *testing.T) {
	l, c := programCouncil(t)
	c.enactProgram(l.Engine, "first")
	honest := c.ask(0, programOpAfter("first", largestProgram("second")))
	_, acts := l.Acts(0)

	for i := range 2 * rules.MaxRecordBytes / request.MaxProgram {
		id, _, _, _ := rules.WaitingFor(c.ask(2, programOp(l.Engine, largestProgram(fmt.Sprint(i)))))
		proposal, err := request.ParseProposalID(id)
		if err != nil {
			t.Fatal(err)
		}
		c.ask(2, (&request.Vote{Proposal: proposal, Withdraw: true}).AppendOp(nil))
	}
	c.ask(2, programOp(l.Engine, largestProgram("rival")))

	if _, now := l.Acts(0); now != acts || len(l.Proposals(true)) != 3 {
		t.Errorf("there are %d acts and %d proposals, want %d and 3", now, len(l.Proposals(true)), acts)
	}
	if got := c.approve(1, c.grant(0, grantFor("alice", 5, request.RightSubmit, 1))); got != "granted" {
		t.Errorf("a grant by the author of the largest program got %q", got)
	}
	if got := c.approve(1, honest); !strings.HasPrefix(got, "program approved") {
		t.Errorf("the honest proposal got %q", got)
	}
}

func programOpAfter(old, source string) []byte {
	return (&request.Program{From: sourceDigest(old), Source: source}).AppendOp(nil)
}

func TestEveryBatchOfTheHistoryHasItsSource(t *testing.T) {
	l := newLab(t, stubprogram.New(), func(c *Config) {
		withPrograms(c)
		c.HistoryBytes = 3 * rules.MaxRecordBytes
	})
	c := &council{t: t, run: l.exec}

	executedBy := map[uint64]string{}
	source := ""
	for i := range 40 {
		next := largestProgram(fmt.Sprint(i))
		c.enactProgram(l.Engine, next)
		executedBy[l.lastN-1] = source
		executedBy[l.lastN] = source

		source = next
		l.exec()
		executedBy[l.lastN] = source
	}

	// The history is trimmed one batch at a time, so every program outlives both its proposal and its activation.
	for len(l.history.entries) > 0 {
		n := l.HistoryFirst()
		if want := executedBy[n]; want == "" || l.ProgramSource(sourceDigest(want)) != want {
			t.Fatalf("the history begins with batch %d, but lacks its program %.3q", n, want)
		}
		l.history.dropOldest()
	}

	if l.ProgramSource(sourceDigest(largestProgram("15"))) != "" {
		t.Error("the state keeps an old source, so it grows with every deployment")
	}
}

func TestHugeResultsDoNotDisplaceASource(t *testing.T) {
	l, c := programCouncil(t)
	for _, name := range []string{"first", "second"} {
		c.enactProgram(l.Engine, largestProgram(name))
		l.exec()
	}

	l.history.outputs += maxHeldOutputs
	l.exec()
	if l.archivedSource(sourceDigest(largestProgram("first"))) == "" {
		t.Error("the source was dropped with the largest outputs")
	}
}

func TestAWantedProgramSurvivesARestartAndAStateTransfer(t *testing.T) {
	const stop = 8
	cfg := labConfig()
	cfg.SaveBytes = 1
	cfg.Self = 3
	epochConfig(&cfg)
	withPrograms(&cfg)

	batch := func(e *Engine, groups ...request.GroupView) *consensus.Exec {
		n := e.lastN + 1
		b := message.NewBatch(cfg.Cluster, message.Header{N: n}, groups)
		return &consensus.Exec{N: n, TimeUS: int64(n), Digest: b.Digest, Batch: b, Checkpoint: n%4 == 0}
	}
	h := newHost(t, cfg, stubprogram.New)
	c := &council{t: t, run: func(groups ...request.GroupView) *Output { return h.execute(batch(h.Engine, groups...)) }}
	c.enactProgram(h.Engine, "first")
	for h.lastN < stop-2 {
		c.run()
		h.settle()
	}
	c.enactProgram(h.Engine, largestProgram("second"))
	h.settle()

	fetched, err := New(cfg, stubprogram.New())
	if err != nil {
		t.Fatal(err)
	}
	r := newRing(t, 0, 0, puts)
	r.engines = []*Engine{h.Engine, h.Engine, h.Engine, fetched}
	r.install(stop)

	restarted, _, err := Open(h.cfg, stubprogram.New(), h.db)
	if err != nil {
		t.Fatal(err)
	}

	for i, e := range []*Engine{h.Engine, restarted, fetched} {
		if e.lastN != stop || e.wakeUS() != 1 {
			t.Fatalf("engine %d is at batch %d, and wakes at %d", i, e.lastN, e.wakeUS())
		}
		for e.lastN < stop+4 {
			e.Execute(batch(e))
		}
		e.finishCheckpoint()

		if got, _ := e.Answer(nil); string(got) != "second" || *e.CheckpointState(stop + 4) != *h.CheckpointState(stop + 4) {
			t.Errorf("engine %d runs %q, and has the state %+v", i, got, e.CheckpointState(stop+4))
		}
	}
}

func TestAWantedProgramSurvivesABackupAndASeal(t *testing.T) {
	l, c := programCouncil(t)
	c.enactProgram(l.Engine, "first")
	restored := restoredFrom(l, stubprogram.New(), withPrograms)
	l.RecordSeal(settingsOf("rules_version 5"))
	l.LeaveEpochs(1, crypto.Digest{7})

	for name, next := range map[string]*lab{"restored": restored, "sealed": l} {
		next.exec()
		if got, _ := next.Answer(nil); string(got) != "first" {
			t.Errorf("the %s cluster runs %q", name, got)
		}
	}
}
