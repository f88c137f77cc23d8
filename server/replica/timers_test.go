package replica_test

import (
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// reminders sets a timer of one minute for each operation, and undoes that for "undone". It notes in the state when
// each timer has fired, and every result lists those notes.
type reminders struct{}

func (reminders) MaxVersion() uint64 { return 1 }

func (reminders) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, timer := range b.Timers {
		notes, _ := st.Get(timer.Key)
		st.Put(timer.Key, fmt.Appendf(nil, "%s(%d s late)", notes, (b.TimeUS-timer.AtUS)/1_000_000))
	}
	for _, op := range b.Ops {
		_ = statemachine.Atomically(st, func(st statemachine.State) error {
			err := statemachine.SetTimer(st, op.Data, b.TimeUS+time.Minute.Microseconds())
			if string(op.Data) == "undone" {
				return errors.New("undone")
			}
			return err
		})
		statemachine.CancelTimer(st, []byte("cancelled"))
		var list []byte
		for key, notes := range statemachine.Scan(st, nil) {
			list = fmt.Appendf(list, "%s%s", key, notes)
		}
		r.Add(list)
	}
}

// The first timer is in the state that is saved when an epoch ends. The second one is only in the recorded effects.
func TestTimersFireOnceAfterANewEpochAndARestart(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartApp(t, func() statemachine.StateMachine { return reminders{} },
			replicatest.Options{Keys: true, Settings: map[string]string{"app_version": "0"}})
		client := c.Client("alice")
		submit := func(op string) string {
			t.Helper()
			r, err := client.Submit(t.Context(), []byte(op))
			if err != nil {
				t.Fatal(err)
			}
			return string(r.Value)
		}
		submit("first")
		c.SetAppVersion(1)
		for _, op := range []string{"second", "undone", "cancelled"} {
			submit(op)
		}
		c.RestartAll()
		time.Sleep(70 * time.Second)
		if got, want := submit("list"), "first(0 s late)second(0 s late)"; got != want {
			t.Errorf("the timers that have fired are %q, want %q", got, want)
		}
	})
}

// stopwatch answers every operation with the agreed time of its batch.
type stopwatch struct{}

func (stopwatch) Apply(b *statemachine.Batch, _ statemachine.State, r *statemachine.Results) {
	for range b.Ops {
		r.Add(fmt.Append(nil, b.TimeUS))
	}
}

// Applications compute deadlines from the agreed time. If that time preceded the request, a lease or a hold would end
// before its owner expects.
func TestTheAgreedTimeIsNeverEarlierThanTheRequest(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartApp(t, func() statemachine.StateMachine { return stopwatch{} },
			replicatest.Options{Keys: true})
		client := c.Client("alice")
		for range 10 {
			time.Sleep(3 * time.Millisecond) // Most requests then arrive between two ticks.
			sent := time.Now()
			r, err := client.Submit(t.Context(), []byte("now"))
			if err != nil {
				t.Fatal(err)
			}
			agreedUS, err := strconv.ParseInt(string(r.Value), 10, 64)
			if err != nil {
				t.Fatal(err)
			}
			if early := sent.Sub(time.UnixMicro(agreedUS)); early > 0 {
				t.Errorf("the batch's time is %v before its request was sent", early)
			}
		}
	})
}
