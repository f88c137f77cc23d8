package execution

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/statemachine"
)

// alarms is an application whose operations consist of a key and a time. Each operation sets a timer.
type alarms struct{ calls []string }

func (a *alarms) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	call := fmt.Sprint(b.TimeUS)
	for _, t := range b.Timers {
		call += fmt.Sprintf(" %s@%d", t.Key, t.AtUS)
		statemachine.Emit(st, "alarm", t.Key)
	}
	a.calls = append(a.calls, call)
	for _, op := range b.Ops {
		var key string
		var atUS int64
		_, _ = fmt.Sscan(string(op.Data), &key, &atUS)
		r.AddString(fmt.Sprint(statemachine.SetTimer(st, []byte(key), atUS)))
	}
}

func version2(c *Config) { c.RulesVersion = 2 }

// at executes a batch whose proposer's clock shows wallUS. It computes the agreed time as the consensus core does,
// without regard to timers.
func (l *lab) at(wallUS int64, groups ...request.GroupView) *Output {
	if len(groups) > 0 {
		l.timeUS = max(l.timeUS+1, wallUS)
	}
	b := message.NewBatch(l.cfg.Cluster, message.Header{N: l.lastN + 1, WallUS: wallUS}, groups)
	return l.Execute(&consensus.Exec{N: b.Header.N, TimeUS: l.timeUS, Digest: b.Digest, Batch: b, Checkpoint: true})
}

func TestATimerFiresOnceAndNotEarly(t *testing.T) {
	app := &alarms{}
	l := newLab(t, app, version2)
	l.timeUS = 0
	out := l.at(100, group(t, "c", 1, op{1, "b 500"}, op{2, "a 500"}, op{3, "z 400"}, op{4, "z 900"}))
	if out.Executed.WakeUS != 500 {
		t.Errorf("the core is told to wake at %d, want 500", out.Executed.WakeUS)
	}
	l.at(499)
	l.at(600)
	l.at(700)
	// This primary's clock is behind, and the timer that it sets is already due.
	if out := l.at(550, group(t, "c", 1, op{5, "past 7"})); out.Executed.WakeUS != 1 {
		t.Errorf("the core is told to wake at %d, want at once", out.Executed.WakeUS)
	}
	l.at(550)
	if got, want := strings.Join(app.calls, "; "), "100; 600 a@500 b@500; 601; 602 past@7"; got != want {
		t.Errorf("the calls are %q, want %q", got, want)
	}
}

func TestFollowersSeeWhatATimerEmitsInAnIdleCluster(t *testing.T) {
	l := newLab(t, &alarms{}, version2)
	l.exec(group(t, "c", 1, op{1, "a 5000000"}))
	l.at(5_000_001)
	page, _ := l.Page(feed.Events, feed.Position{Batch: 1})
	if x := page.Entries; len(x) != 1 || x[0].Batch != 2 || x[0].TimeUS != 5_000_001 || string(x[0].Value) != "a" {
		t.Errorf("the events are %+v, want one from the timer in batch 2", x)
	}
}

func TestThereAreNoTimersBeforeVersion2(t *testing.T) {
	l := newLab(t, &alarms{}, func(c *Config) { c.RulesVersion = 1 })
	wantOutcome(t, l.one("c", 1, 1, "a 5"), request.StatusOK, 1, "timers need rules_version 2 or later")
	if out := l.at(1 << 40); len(out.Fired) > 0 || out.Executed.WakeUS != 0 || l.StateBytes() != 0 {
		t.Errorf("a timer was set: %+v", out)
	}
}

func TestVersion2ChangesNothingWithoutTimers(t *testing.T) {
	var states [2]message.State
	var apps [2]echo
	for i := range states {
		l := newLab(t, &apps[i], func(c *Config) { c.RulesVersion = uint64(1 + i) })
		l.at(2_000_000, group(t, "c", 1, ops(1)...))
		l.at(3_000_000)
		l.at(2_500_000, group(t, "c", 1, ops(2)...))
		states[i] = *l.at(4_000_000).State
	}
	if states[0] != states[1] || len(apps[1].batches) != 2 {
		t.Errorf("after %d calls the state is %+v, want %+v", len(apps[1].batches), states[1], states[0])
	}
}

// restoredFrom returns a new cluster with the state of l's last checkpoint, as if from a backup.
func restoredFrom(l *lab, sm statemachine.StateMachine, edit func(*Config)) *lab {
	l.t.Helper()
	next := newLab(l.t, sm, func(c *Config) { edit(c); c.Cluster[1] = 9 })
	adoption, r := next.Adopt(), l.OpenSnapshot(l.lastN)
	defer r.Release()
	for done := false; !done; {
		var pieces []Piece
		var err error
		pieces, done, err = r.Next()
		for i := 0; i < len(pieces) && err == nil; i++ {
			err = adoption.Add(&pieces[i])
		}
		if err != nil {
			l.t.Fatal(err)
		}
	}
	adoption.Done(r.State())
	next.timeUS = l.timeUS
	return next
}

func TestTimersSurviveABackup(t *testing.T) {
	l := newLab(t, &alarms{}, version2)
	l.exec(group(t, "c", 1, op{1, "a 5000000"}))
	next := restoredFrom(l, &alarms{}, version2)
	if _, isEntry := next.store.Get([]byte("a")); isEntry {
		t.Error("the timer has become an entry")
	}
	if out := next.at(5_000_000); len(out.Fired) != 1 || next.StateBytes() != 0 {
		t.Errorf("%d timers fired and %d bytes are left, want 1 and 0", len(out.Fired), next.StateBytes())
	}
}

func TestOnlyApplyMaySetTimers(t *testing.T) {
	defer func() {
		if v := recover(); !strings.Contains(fmt.Sprint(v), "outside Apply") {
			t.Errorf("recovered %v, want a panic about a call outside Apply", v)
		}
	}()
	_ = statemachine.SetTimer(newLab(t, &echo{}, version2).appState(), nil, 1)
}
