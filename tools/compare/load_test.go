//go:build linux

package main

import (
	"math"
	"strings"
	"testing"
	"time"
)

func TestSummarizeAddsUpAllWorkers(t *testing.T) {
	a := &worker{errors: map[string]int{"x": 1}}
	b := &worker{errors: map[string]int{"x": 2, "y": 1}}
	for i := range 100 { // The latencies range from 1 to 100 µs.
		w := []*worker{a, b}[i%2]
		w.latencies = append(w.latencies, time.Duration(100-i)*time.Microsecond)
	}
	used := usage{elapsed: 2 * time.Second, total: 5 * time.Millisecond, nodes: 3e6, primary: 2e6, proxy: 1e6}
	f := summarize([]*worker{a, b}, used)
	if f.Requests != 100 || f.Throughput != 50 || f.Latency.P50 != 50 || f.Latency.P99 != 99 || f.CPU.Total != 50 {
		t.Errorf("got the figures %+v, want 100 requests at 50/s, latencies of 50 and 99 µs, and 50 µs of CPU", f)
	}
	if math.Abs(f.Latency.Mean-50.5) > 1e-6 {
		t.Errorf("got a mean latency of %v µs, want 50.5", f.Latency.Mean)
	}
	if f.CPU.Replicas != 30 || f.CPU.Primary != 20 || f.CPU.Proxy != 10 {
		t.Errorf("got %+v µs per request, want 30 in the nodes, 20 in the primary and 10 in the proxy", f.CPU)
	}
	if f.Errors != 4 || f.ErrorTexts["x"] != 3 {
		t.Errorf("got %d errors (%v), want 4, of which 3 have the text x", f.Errors, f.ErrorTexts)
	}
}

func TestBothSystemsGetOperationsOfTheSameSize(t *testing.T) {
	if op := "put " + key(7) + " " + strings.Repeat("v", valueBytes); len(op) != operationBytes {
		t.Errorf("%q has %d bytes, want %d", op, len(op), operationBytes)
	}
	if len(key(keyCount-1)) != len(key(0)) {
		t.Errorf("keys %s and %s differ in length", key(0), key(keyCount-1))
	}
}

func TestFlagsOutOfRangeAreRefused(t *testing.T) {
	good := options{rounds: 1, duration: time.Second}
	if err := good.check(nil); err != nil {
		t.Error(err)
	}
	for _, bad := range []options{{duration: time.Second}, {rounds: 1}, {rounds: 1, duration: time.Second, warmup: -1}} {
		if err := bad.check(nil); err == nil {
			t.Errorf("%+v was accepted", bad)
		}
	}
	if err := good.check([]string{"x"}); err == nil {
		t.Error("an argument was accepted")
	}
}

func TestTheProxyIsNotMeasuredWithoutKeys(t *testing.T) {
	o := options{rounds: 1, duration: time.Second, only: "proxy", tls: true}
	if err := o.check(nil); err != nil {
		t.Error(err)
	}

	o.tls = false
	if err := o.check(nil); err == nil {
		t.Error("--only proxy was accepted with --tls=false")
	}
}
