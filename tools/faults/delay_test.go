//go:build linux

package main

import (
	"slices"
	"testing"
	"time"
)

func TestAFaultMayCostOnePauseOnAMachineOfAnySpeed(t *testing.T) {
	calls := func(n int, ms time.Duration) []time.Duration {
		return slices.Repeat([]time.Duration{ms * time.Millisecond}, n)
	}

	for _, test := range []struct {
		name            string
		healthy, faulty []time.Duration
		passes          bool
	}{
		{"one pause", calls(50, 4), append(calls(150, 25), time.Second), true},
		{"a slow machine", calls(6, 400), append(calls(10, 600), 3*time.Second), true},
		{"a long pause", calls(50, 4), append(calls(150, 4), 2*time.Second), false},
		{"a few held calls", calls(50, 4), append(calls(150, 4), calls(3, 900)...), false},
		{"a little on every call", calls(50, 4), calls(60, 100), false},
	} {
		var r result
		holding.judge(&r, goWriter, test.healthy, test.faulty)
		if passes := r.failures == nil; passes != test.passes {
			t.Errorf("%s: the failures are %q, but the case should pass: %t", test.name, r.failures, test.passes)
		}
	}
}

func TestAWriteThatRanUnderTwoNumbersIsFound(t *testing.T) {
	ops := []operation{{Op: "put a 1", Known: true}, {Op: "get a", Read: true, Known: true}}
	dump := []entry{{id: `"proxy", 1`, op: `"put a 1"`}, {id: `"proxy", 2`, op: `"put a 1"`}}
	for executions, want := range []int{1, 0, 1} {
		if got := checkExecutedOnce(dump[:executions], ops); len(got) != want {
			t.Errorf("with %d executions, the problems are %q, want %d", executions, got, want)
		}
	}
}
