//go:build linux

package main

import (
	"slices"
	"testing"
	"time"
)

func TestAFaultMayCostOnePauseOnAMachineOfAnySpeed(t *testing.T) {
	const ms = time.Millisecond
	calls := func(n int, took time.Duration) []time.Duration { return slices.Repeat([]time.Duration{took * ms}, n) }
	quick := calls(50, 4)

	for _, test := range []struct {
		name            string
		healthy, faulty []time.Duration
		allowances      []time.Duration // These are for the first calls. The rest have 40 ms.
		passes          bool
	}{
		{"one pause", quick, append(calls(1, 1200), calls(150, 25)...), nil, true},
		{"a slow machine", calls(6, 400), append(calls(1, 3000), calls(10, 600)...), nil, true},
		{"a long pause", quick, append(calls(1, 2500), calls(150, 4)...), nil, false},
		{"a few held calls", quick, append(calls(3, 900), calls(150, 4)...), nil, false},
		{"a little on every call", quick, calls(60, 100), nil, false},
		{"two held calls", quick, append(calls(2, 1800), calls(90, 4)...), nil, false},
		{"two held calls after a stall", quick, append(calls(2, 1800), calls(90, 4)...), calls(1, 800), true},
		{"a machine that becomes busy", quick, calls(45, 150), calls(45, 200), true},
		{"a liar that outlasts a stall", quick, calls(7, 1800), calls(1, 800), false},
		{"backups that tolerate anything", quick, calls(13, 1800), calls(13, 60_000), false},
	} {
		var ops []operation
		var allowance gauge
		now := time.Unix(1000, 0)
		for i, took := range test.faulty {
			granted := append(test.allowances, calls(len(test.faulty), 40)...)[i]
			ops = append(ops, operation{Call: now.UnixNano(), Return: now.Add(took).UnixNano()})
			allowance.readings = append(allowance.readings, reading{at: now.Add(took), delay: granted})
			now = now.Add(took + thinkTime)
		}

		var r result
		holding.judge(&r, goWriter, test.healthy, ops, &allowance)
		if passes := r.failures == nil; passes != test.passes {
			t.Errorf("%s: the failures are %q, but the case should pass: %t", test.name, r.failures, test.passes)
		}
	}
}
