package monitor

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

const long = 3 * time.Second

// play runs a watch for two minutes. In each second, script may edit a calm backup's sample, and make reports. play
// returns the verdicts in the order in which they came and went.
func play(script func(second int, s *WaitSample, report func(string, time.Duration))) string {
	var w WaitWatch
	var verdicts []string
	now := time.Unix(1e9, 0)
	for second := range 120 {
		s := WaitSample{Current: true, Timeout: 2 * time.Second, Allowance: 30 * time.Millisecond}
		script(second, &s, w.Report)
		for range 100 {
			now = now.Add(10 * time.Millisecond)
			w.Executed(1)
			w.Tick(now, s)
		}

		verdict := "none"
		if got := w.Status(); got.GetOnlyClient() != "" {
			verdict = got.GetOnlyClient()
		} else if got != nil {
			verdict = fmt.Sprint(strings.TrimPrefix(got.GetCause().String(), "WAIT_CAUSE_"), ":", got.GetLongestMs())
		}
		verdicts = append(verdicts, verdict)
	}
	return strings.Join(slices.Compact(verdicts), " ")
}

func TestOnlyWaitsThatLastUnderOnePrimaryAreReported(t *testing.T) {
	for name, test := range map[string]struct {
		waiting func(second int, s *WaitSample) bool
		want    string
	}{
		"a minute":         {func(i int, _ *WaitSample) bool { return i < 60 }, "none SLOW_PRIMARY:3000 none"},
		"one every 16 s":   {func(i int, _ *WaitSample) bool { return i%16 == 0 }, "none SLOW_PRIMARY:3000"},
		"a burst":          {func(i int, _ *WaitSample) bool { return i < 15 }, "none"},
		"two stalls":       {func(i int, _ *WaitSample) bool { return i == 10 || i == 29 }, "none"},
		"new primaries":    {func(i int, s *WaitSample) bool { s.View = uint64(i / 15); return true }, "none"},
		"new epochs":       {func(i int, s *WaitSample) bool { s.Epoch = uint64(i / 15); return true }, "none"},
		"catching up":      {func(_ int, s *WaitSample) bool { s.Current = false; return true }, "none"},
		"a great distance": {func(_ int, s *WaitSample) bool { s.RoundTrip = 700 * time.Millisecond; return true }, "none"},
		"a long timeout":   {func(_ int, s *WaitSample) bool { s.Timeout = 8 * time.Second; return true }, "none"},

		"overload": {func(i int, s *WaitSample) bool { s.Busy = i < 60; return s.Busy }, "none OVERLOADED:3000 none"},
		"peaks":    {func(i int, s *WaitSample) bool { s.Busy = i%15 < 3; return i%15 == 9 }, "none UNSPECIFIED:3000"},
		"slow disks": {
			func(_ int, s *WaitSample) bool { s.Allowance = 2 * time.Second; return true }, "none UNSPECIFIED:3000",
		},
		"the primary": {func(_ int, s *WaitSample) bool { s.Allowance = 0; return true }, "none UNSPECIFIED:3000"},
	} {
		got := play(func(second int, s *WaitSample, _ func(string, time.Duration)) {
			if test.waiting(second, s) {
				s.Wait = long
			}
		})
		if got != test.want {
			t.Errorf("%s: the verdicts are %q, want %q", name, got, test.want)
		}
	}
}

func TestItTakesTwoClientsToConfirmWaits(t *testing.T) {
	for name, test := range map[string]struct {
		bob  func(second int) time.Duration
		want string
	}{
		"bob is silent":          {func(int) time.Duration { return 0 }, "none mallory"},
		"bob is served promptly": {func(int) time.Duration { return 900 * time.Millisecond }, "none mallory"},
		"bob waits once":         {func(i int) time.Duration { return when(i == 60) }, "none mallory"},
		"bob waits now and then": {func(i int) time.Duration { return when(i%21 == 0) }, "none mallory"},
		"bob keeps waiting":      {func(i int) time.Duration { return when(i%5 == 0) }, "none mallory SLOW_PRIMARY:3000"},
	} {
		got := play(func(second int, _ *WaitSample, report func(string, time.Duration)) {
			report("mallory", time.Hour)
			report("bob", test.bob(second))
		})
		if got != test.want {
			t.Errorf("%s: the verdicts are %q, want %q", name, got, test.want)
		}
	}
}

func when(waited bool) time.Duration {
	if waited {
		return long
	}
	return 0
}

func TestAClusterIsOverloadedOnlyWhileItExecutesSomething(t *testing.T) {
	for every, want := range map[int]string{8: "WAIT_CAUSE_OVERLOADED at 1", 1000: "WAIT_CAUSE_UNSPECIFIED at 0"} {
		var w WaitWatch
		w.Executed(100)
		for second := range 60 {
			if second%every == 0 {
				w.Executed(1)
			}
			w.Tick(time.Unix(int64(second), 0), WaitSample{Current: true, Allowance: time.Millisecond, Wait: long, Busy: true})
		}

		if got := fmt.Sprint(w.Status().GetCause(), " at ", w.Status().GetRequestsPerS()); got != want {
			t.Errorf("with a request every %d s, the waits are %s a second, want %s", every, got, want)
		}
	}
}
