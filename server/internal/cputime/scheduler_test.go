package cputime

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

// takes returns work that lasts for d.
func takes(d time.Duration) func() (time.Duration, error) {
	return func() (time.Duration, error) { time.Sleep(d); return d, nil }
}

func TestCallersGetEqualTimeWhateverTheNumberAndLengthOfTheirCalls(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := NewScheduler(Limits{Share: 5})
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		var all sync.WaitGroup
		used := map[string]time.Duration{} // Turns do not overlap, so it needs no lock.
		repeat := func(caller string, calls int, each time.Duration) {
			for range calls {
				all.Go(func() {
					for ctx.Err() == nil {
						_ = s.Do(ctx, caller, func() (time.Duration, error) { used[caller] += each; return takes(each)() })
					}
				})
			}
		}
		repeat("short", 1, time.Millisecond)
		repeat("long", 1, 50*time.Millisecond)
		repeat("many", 100, 10*time.Millisecond)
		all.Wait()
		for _, caller := range []string{"short", "long", "many"} {
			if (used[caller] - 2*time.Second).Abs() > 50*time.Millisecond {
				t.Errorf("%s used %v, want a third of a fifth of 30s", caller, used[caller])
			}
		}
	})
}

func TestWorkRestsOnlyWhileOverdrawnAndWhileOthersWantTheTime(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		burst, wanted, each time.Duration
		want                time.Duration // want is when the last of ten turns ends.
	}{
		"always wanted":       {0, time.Hour, 10 * ms, 460 * ms},
		"never wanted":        {0, 0, 10 * ms, 100 * ms},
		"wanted for a while":  {0, 70 * ms, 10 * ms, 150 * ms},
		"within the budget":   {100 * ms, time.Hour, 10 * ms, 100 * ms},
		"on a stalled system": {0, time.Hour, time.Minute, 10*time.Minute + 9*4*time.Second},
	} {
		testport.Bubble(t, func(t *testing.T) {
			began := time.Now()
			s := NewScheduler(Limits{Share: 5, Burst: c.burst, WantedUntil: func() time.Time { return began.Add(c.wanted) }})
			for i := range 10 {
				_ = s.Do(t.Context(), strconv.Itoa(i), takes(c.each)) // New names do not bring new budgets.
			}
			if took := time.Since(began); took != c.want {
				t.Errorf("%s: the turns took %v, want %v", name, took, c.want)
			}
		})
	}
}

func TestACallerHoldsOneSlotAtMost(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s, began := NewScheduler(Limits{Slots: 2}), time.Now()
		var all sync.WaitGroup
		var waited [4]time.Duration
		for i, caller := range []string{"a", "a", "b", "c"} {
			all.Go(func() {
				_ = s.Do(t.Context(), caller, func() (time.Duration, error) {
					waited[i] = time.Since(began)
					return takes(time.Duration(i+1) * time.Second)()
				})
			})
			synctest.Wait()
		}
		all.Wait()
		if want := [4]time.Duration{0, 3 * time.Second, 0, time.Second}; waited != want {
			t.Errorf("the calls waited for %v, want %v", waited, want)
		}
	})
}

func TestCancelledCallsNeitherRunNorStayBehind(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := NewScheduler(Limits{Share: 3})
		_ = s.Do(t.Context(), "first", takes(time.Second))
		for i := range 2 * maxCallers {
			ctx, cancel := context.WithTimeout(t.Context(), time.Microsecond)
			err := s.Do(ctx, strconv.Itoa(i), func() (time.Duration, error) { return 0, errors.New("it ran") })
			cancel()
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("call %d returned %v", i, err)
			}
		}
		if n := len(s.rota.callers); n > maxCallers+1 || s.rota.Waiting() > 0 {
			t.Errorf("%d callers are known and %d wait, want about %d and none", n, s.rota.Waiting(), maxCallers)
		}
		time.Sleep(time.Second)
		if err := s.Do(t.Context(), "last", takes(0)); err != nil || len(s.rota.callers) != 1 {
			t.Errorf("a later call returned %v and left %d callers, want only its own", err, len(s.rota.callers))
		}
	})
}

func TestCallsBeyondTheWaitingLimitAreRefused(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := NewScheduler(Limits{Share: 2, MaxWaiting: 2})
		_ = s.Do(t.Context(), "first", takes(time.Second))
		var all sync.WaitGroup
		var errs [4]error
		for i, caller := range []string{"a", "a", "b", "c"} {
			all.Go(func() { errs[i] = s.Do(t.Context(), caller, takes(0)) })
			synctest.Wait()
		}
		all.Wait()
		if want := [4]error{nil, ErrBusy, nil, ErrBusy}; errs != want {
			t.Errorf("the calls returned %v, want %v", errs, want)
		}
	})
}

// A new name has used no time, so it goes ahead of a caller that has had a turn.
func TestEndlessNewNamesDoNotStarveACaller(t *testing.T) {
	r := Rota[struct{}]{MaxCallers: 100}
	steady, turns := r.Caller("steady"), 0
	r.Join(steady)
	for i := range int64(10_000) {
		r.Forget(i*forgetEvery/50, func(*struct{}) bool { return false })
		r.Join(r.Caller(strconv.FormatInt(i, 10)))
		c := r.Next(func(*struct{}) bool { return true })
		r.Begin(c)
		r.Charge(c, 1)
		if c == steady {
			turns++
		} else {
			r.Leave(c)
		}
	}
	if turns < 10_000/110 {
		t.Errorf("the caller got %d of 10,000 turns, want as many as each of 100 names", turns)
	}
}
