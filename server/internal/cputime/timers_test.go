package cputime

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/rules"
)

var terms = TimerTerms{Turn: 30_000, MaxRest: 2 * second}

func TestTimersThatNeverStopGetTheirBudgetAndNoMore(t *testing.T) {
	const seconds = 1000
	for name, test := range map[string]struct{ timers, took, bytes, perSecond int64 }{
		"slow":  {timers: 256, took: 10_000, perSecond: 50},
		"loud":  {timers: 256, took: 10, bytes: 16 << 10, perSecond: 4},
		"empty": {timers: 1, took: 1, perSecond: 64},
	} {
		var a TimerAccount
		var total int64
		for now := int64(0); now < seconds*second; now = max(now, a.RestsUntil()) {
			n := min(test.timers, int64(a.Limit()))
			now += n * test.took
			total += n
			a.Charge(now, TimerUsage{Fired: int(n), Took: n * test.took, Bytes: n * test.bytes}, terms)
		}

		if want := seconds * test.perSecond; total < want*9/10 || total > want*11/10 {
			t.Errorf("%s timers fired %d times, want about %d", name, total, want)
		}
	}
}

func TestAnExpensiveOperationDoesNotMakeTheTimersRest(t *testing.T) {
	var a TimerAccount
	const now = 10 * second
	a.Charge(now, TimerUsage{Fired: 100, Took: 5 * second, Mixed: true}, terms)
	if a.RestsUntil() > now || !a.TakesTurns(now) {
		t.Fatalf("got %+v, want the timers to be measured alone, at once", a)
	}

	for range 4 {
		a.Charge(now, TimerUsage{Fired: a.Limit(), Took: 100}, terms)
	}
	if a.TakesTurns(now) || a.Limit() != rules.NoTimerLimit {
		t.Errorf("got %+v, want cheap timers to be free again", a)
	}
}
