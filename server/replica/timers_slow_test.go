package replica_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

const (
	slowTimerCount = 300
	slowTimerCost  = 10 * time.Millisecond
)

// slowTimers starts its timers with the operation "start". Each of them is slow, and sets itself again at once.
type slowTimers struct{ handled *[slowTimerCount]atomic.Bool }

func (slowTimers) MaxVersion() uint64 { return 1 }

func (a slowTimers) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	time.Sleep(time.Duration(len(b.Timers)) * slowTimerCost)
	for _, timer := range b.Timers {
		var i int
		_, _ = fmt.Sscan(string(timer.Key), &i)
		a.handled[i].Store(true)
		_ = statemachine.SetTimer(st, timer.Key, b.TimeUS)
	}

	for _, op := range b.Ops {
		for i := 0; string(op.Data) == "start" && i < slowTimerCount; i++ {
			_ = statemachine.SetTimer(st, fmt.Append(nil, i), b.TimeUS)
		}
		r.AddString("OK")
	}
}

// measureSlowTimers returns how long a client waits for an answer, and an administrator for a new app_version.
func measureSlowTimers(t *testing.T, rulesVersion int) (answer, change time.Duration) {
	app := slowTimers{handled: new([slowTimerCount]atomic.Bool)}
	l := newEpochLab(t, fmt.Sprintf("ckpt_interval: 2\nrules_version: %d\n", rulesVersion))
	l.app = func(int) statemachine.StateMachine { return app }
	l.start(0, 1, 2, 3)
	l.wantAnswer("start")
	l.await("every timer has had its turn", func() bool {
		for i := range app.handled {
			if !app.handled[i].Load() {
				return false
			}
		}
		return true
	})

	began := time.Now()
	l.wantAnswer("anything")
	answer = time.Since(began)

	began = time.Now()
	l.change(func(c *config.Config) { c.AppVersion = 1 })
	l.awaitVotes(1, 0, 1, 2, 3)
	change = time.Since(began)

	t.Logf("a request took %v, and a change %v:%s", answer, change, l)
	return answer, change
}

// Under older rules, every batch waits for all timers that are due. Without their rests, the client would run out of
// patience.
func TestSlowTimersDelayButDoNotLockOutClientsAndAdministrators(t *testing.T) {
	longtest.Slow(t)
	simulate(t, func(t *testing.T) {
		const batch = statemachine.MaxTimersPerBatch * slowTimerCost
		if answer, change := measureSlowTimers(t, rules.TimerLimitsSince-1); answer < batch || change < 8*batch {
			t.Error("the batches have fired fewer timers than the older rules require")
		}
	})
}

func TestSlowTimersTakeTurnsWithClientsAndAdministrators(t *testing.T) {
	longtest.Slow(t)
	simulate(t, func(t *testing.T) {
		answer, change := measureSlowTimers(t, rules.TimerLimitsSince)
		if answer > 250*time.Millisecond || change > 2*time.Second {
			t.Error("want a request to take at most 250ms, and a change 2s")
		}
	})
}

// A replica that crashes has to repeat all the work since its last save, and answers nobody in the meantime.
func TestSlowBatchesAreSavedHoweverSmallTheyAre(t *testing.T) {
	longtest.Slow(t)
	simulate(t, func(t *testing.T) {
		app := slowTimers{handled: new([slowTimerCount]atomic.Bool)}
		c := replicatest.StartApp(t, func() statemachine.StateMachine { return app },
			replicatest.Options{Replicas: 1, Settings: map[string]string{"ckpt_interval": "2"}})
		if _, err := c.Client("alice").Submit(t.Context(), []byte("start")); err != nil {
			t.Fatal(err)
		}

		time.Sleep(2 * time.Minute) // The timers get half of the time.
		if !within(5*time.Second, func() bool { return c.Status(0).GetSaved() > 0 }) {
			t.Error("nothing was saved in a minute of slow batches")
		}
	})
}
