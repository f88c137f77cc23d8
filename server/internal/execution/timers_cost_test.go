package execution

import (
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/cputime"
	"github.com/pbft-go/pbft/server/statemachine"
)

// chimes sets a timer for each operation, which takes 1 µs. A timer takes 100 µs and emits 10 bytes, and sets itself
// again if its key is "again".
type chimes struct {
	now        int64
	timersLast bool
}

func (c *chimes) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	if c.timersLast {
		defer c.fire(b, st)
	} else {
		c.fire(b, st)
	}

	for _, op := range b.Ops {
		c.now++
		if len(op.Data) > 0 {
			_ = statemachine.SetTimer(st, op.Data, b.TimeUS)
		}
		r.Add(nil)
	}
}

func (c *chimes) fire(b *statemachine.Batch, st statemachine.State) {
	for _, timer := range b.Timers {
		c.now += 100
		statemachine.Emit(st, "ding", []byte("dong"))
		if string(timer.Key) == "again" {
			_ = statemachine.SetTimer(st, timer.Key, b.TimeUS)
		}
	}
}

func TestTimersAreMeasuredAndLimited(t *testing.T) {
	for _, timersLast := range []bool{false, true} {
		app := &chimes{timersLast: timersLast}
		l := newLab(t, app, func(c *Config) { c.RulesVersion = rules.TimerLimitsSince })
		l.MeasureCosts(func() int64 { return app.now })
		l.timeUS = 0
		l.at(100, group(t, "c", 1, op{1, "a"}, op{2, "again"}, op{3, "b"}))

		check := func(out *Output, timeUS int64, want cputime.TimerUsage) {
			t.Helper()
			want.Due = true
			want.MayWait = true
			if got := out.Executed.Timers; got != want || l.TimeUS() != timeUS {
				t.Errorf("got %+v at %d, want %+v at %d", got, l.TimeUS(), want, timeUS)
			}
		}
		check(l.at(rules.Stamp(200, 0)), 200, cputime.TimerUsage{Cut: true, Behind: true})
		check(l.at(rules.Stamp(300, 1)), 300, cputime.TimerUsage{Fired: 1, Took: 100, Cut: true, Behind: true})

		mixed := l.at(400, group(t, "c", 1, op{4, ""}, op{5, "c"}, op{6, "d"}))
		check(mixed, 400, cputime.TimerUsage{Fired: 2, Took: 201, Bytes: 10, Mixed: true})
	}
}
