package execution

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A vandal's upgrade changes all that it can, and then returns what its function does.
type vandal func() string

func (v vandal) TryUpgrade(_ *statemachine.Batch, st statemachine.State, _ string, _ uint64) string {
	st.Delete([]byte("kept"))
	for i := range 1000 {
		st.Put(fmt.Append(nil, i), []byte("new"))
	}
	statemachine.CancelTimer(st, []byte("kept"))
	_ = statemachine.SetTimer(st, []byte("new"), 1)
	statemachine.Emit(st, "topic", nil)
	return v()
}

func TestTheTrialOfAnUpgradeChangesNothing(t *testing.T) {
	l, _ := programCouncil(t)
	l.exec()
	l.store.Put([]byte("kept"), []byte("old"))
	if err := l.store.SetTimer([]byte("kept"), 1<<60); err != nil {
		t.Fatal(err)
	}
	root := l.store.Root()

	for want, upgrade := range map[string]vandal{ //maporder: each by itself
		"":          func() string { return "" },
		"no?":       func() string { return "no" + strings.Repeat("\xff", 2*rules.MaxFailure) },
		"the index": func() string { panic("the index") },
	} {
		got := l.TryUpgrade(upgrade, &request.Program{}, 0)
		if !strings.HasSuffix(got, want) || (got == "") != (want == "") || !utf8.ValidString(got) {
			t.Errorf("the trial gave %.80q, want %q", got, want)
		}

		next, _ := l.store.NextTimer()
		if l.store.Root() != root || next != 1<<60 || len(l.run.events.data) > 0 {
			t.Errorf("the trial that gave %.80q has left a trace", got)
		}
	}
}
