package execution

import (
	"testing"

	"github.com/pbft-go/pbft/server/statemachine"
)

func TestAReadThatAsksForAnUnknownCallerIsDiscarded(t *testing.T) {
	l := newLab(t, &echo{}, nil)
	for _, caller := range []string{"north", ""} {
		v := l.viewFor(caller)
		if v.lacksCaller() {
			t.Errorf("a read by %q: lacksCaller is true before the application has asked for the caller", caller)
		}
		if got := statemachine.CallerOf(v); got != caller || v.lacksCaller() != (caller == "") {
			t.Errorf("a read by %q sees %q, and lacksCaller is %t", caller, got, v.lacksCaller())
		}
	}
}
