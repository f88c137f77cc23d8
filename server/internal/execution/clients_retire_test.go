package execution

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

func retiring(c *Config) { signedConfig(c); version2(c) }

// withAlice returns a cluster in which alice may use one id besides her name.
func withAlice(t *testing.T, edit func(*Config)) (*authority, *echo) {
	app := &echo{}
	a := &authority{lab: newLab(t, app, edit)}
	a.ask(0, grantFor("alice", 1, request.RightSubmit, 2))
	return a, app
}

func retirement(t testing.TB, by int, id string) request.GroupView {
	return signedBy(t, by, id, request.KindOperation, request.MaxNumber, []byte(request.RetireOp))
}

func TestARetiredIDIsFreedAndNeverExecutesAgain(t *testing.T) {
	a, app := withAlice(t, retiring)
	old := signedBy(t, 1, "alice/old", request.KindOperation, 1, []byte("pay"))
	a.exec(old)
	if a.order(1, "alice/new") {
		t.Fatal("alice has a third id")
	}
	if out := a.exec(retirement(t, 2, "alice/old")); len(out.Blocks) > 0 {
		t.Fatal("another key has retired alice's id")
	}
	out := a.exec(retirement(t, 1, "alice/old"))
	wantOutcome(t, out.Blocks[0].Results[0], request.StatusOK, a.lastN, "retired")
	if !slices.Equal(out.GoneIDs, []string{"alice"}) || len(app.batches) != 1 || a.StateBytes() != 0 {
		t.Errorf("the removed ids are %q after %d calls to Apply, with %d bytes of state; want alice, 1 and 0",
			out.GoneIDs, len(app.batches), a.StateBytes())
	}
	if !a.order(1, "alice/new") {
		t.Fatal("the id has not been freed")
	}
	for name, l := range map[string]*lab{"running": a.lab, "restored": restoredFrom(a.lab, app, retiring)} {
		for _, g := range []request.GroupView{old, retirement(t, 1, "alice/old")} {
			wantOutcome(t, l.exec(g).Blocks[0].Results[0], request.StatusExpired, 0, "")
		}
		r, _ := l.Lookup("alice/old", 0, 1)
		wantOutcome(t, r, request.StatusExpired, 0, "")
		if ids := l.IDsFrom("alice", 10); !slices.Equal(ids, []string{"alice", "alice/new"}) || l.StateBytes() != 0 {
			t.Errorf("%s: the ids are %q and the state has %d bytes, want alice and alice/new, and 0 bytes",
				name, ids, l.StateBytes())
		}
	}
}

func TestRetiringIsAnOrdinaryOperationWhereItDoesNotApply(t *testing.T) {
	for id, edit := range map[string]func(*Config){
		"alice":   retiring,
		"alice/x": func(c *Config) { signedConfig(c); c.RulesVersion = 1 },
	} {
		a, _ := withAlice(t, edit)
		out := a.exec(retirement(t, 1, id))
		wantOutcome(t, out.Blocks[0].Results[0], request.StatusOK, a.lastN, request.RetireOp)
		if !slices.Contains(a.IDsFrom("alice", 10), id) {
			t.Errorf("%s has been retired", id)
		}
	}
}

func TestARetirementDoesNotShiftTheResultsThatFollowersSee(t *testing.T) {
	a, _ := withAlice(t, retiring)
	a.exec(retirement(t, 1, "alice/old"), signedBy(t, 1, "alice", request.KindOperation, 1, []byte("pay")))
	page, _ := a.Page(feed.Log, feed.Position{Batch: a.lastN})
	if x := page.Entries; len(x) != 1 || string(x[0].Op) != "pay" || string(x[0].Value) != "pay" {
		t.Errorf("the entries are %+v, want only the payment with its own result", x)
	}
}

func TestTheQuotaBoundsTheNumberOfRetiredIDs(t *testing.T) {
	a, _ := withAlice(t, retiring)
	var out *Output
	for i := range rules.RetiredPerID {
		x := a.next(retirement(t, 1, fmt.Sprint("alice/", i)))
		x.Checkpoint = i%256 == 0
		out = a.Execute(x)
	}
	wantOutcome(t, out.Blocks[0].Results[0], request.StatusOK, a.lastN,
		"retired, but the id still counts towards its name's limit, as one in every 1024 does")
	if a.order(1, "alice/more") {
		t.Error("alice can go on retiring ids for ever")
	}
	if low, _ := a.ClientInfo("alice/1023"); low != request.MaxNumber {
		t.Errorf("the lowest open number of the kept id is %d, want MaxNumber", low)
	}
}

// The digests pin how version 2 stores timers and retired ids. Never regenerate them.
func TestTheStateOfVersion2IsFrozen(t *testing.T) {
	a := &authority{lab: newLab(t, &alarms{}, retiring)}
	a.ask(0, grantFor("alice", 1, request.RightSubmit, 2))
	for number, op := range []string{"soon 2000000", "later 9000000"} {
		a.exec(signedBy(t, 1, "alice/x", request.KindOperation, uint64(number), []byte(op)))
	}
	a.exec(retirement(t, 1, "alice/x"))
	s := a.at(3_000_000).State
	got := fmt.Sprint(s.AppRoot, " ", s.ClientsRoot, " ", s.HistoryRoot, " ", s.LastTimeUS)
	if want := "fc3ca513 47337161 4d0166f2 3000000"; got != want {
		t.Errorf("the state is %s, want %s", got, want)
	}
}
