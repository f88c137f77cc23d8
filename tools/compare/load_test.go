//go:build linux

package main

import (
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
	f := summarize([]*worker{a, b}, 2*time.Second, 5*time.Millisecond)
	if f.Requests != 100 || f.Throughput != 50 || f.Latency != (latency{50, 99}) || f.CPU.Total != 50 {
		t.Errorf("got the figures %+v, want 100 requests at 50/s, latencies of 50 and 99 µs, and 50 µs of CPU", f)
	}
	if f.Errors != 4 || f.ErrorTexts["x"] != 3 {
		t.Errorf("got %d errors (%v), want 4, of which 3 have the text x", f.Errors, f.ErrorTexts)
	}
}

func TestBothSystemsGetOperationsOfTheSameSize(t *testing.T) {
	if op := "put " + key(7) + " " + strings.Repeat("v", valueBytes); len(op) != operationBytes {
		t.Errorf("%q has %d bytes, want %d", op, len(op), operationBytes)
	}
	if len(key(keys-1)) != len(key(0)) {
		t.Errorf("keys %s and %s differ in length", key(0), key(keys-1))
	}
}

func TestParseFigures(t *testing.T) {
	f, err := parseFigures([]byte(`{"workload": "kv-put", "requests": 7, "throughput_per_s": 3.5,
		"latency_us": {"p50": 12, "p90": 13, "p99": 14}, "cpu_us_per_request": {"client": 1, "replicas": 2, "total": 3}}`))
	if err != nil || f.Requests != 7 || f.Throughput != 3.5 || f.Latency != (latency{12, 14}) || f.CPU.Total != 3 {
		t.Errorf("parseFigures returned %+v and the error %v, want the figures of the report", f, err)
	}
	for _, text := range []string{"", "throughput 7/s", `{"requests": 0, "errors": 2}`} {
		if _, err := parseFigures([]byte(text)); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestParseStat(t *testing.T) {
	used, err := parseStat([]byte("42 (a) b 1 2) S 1 42 42 0 -1 4194560 9 0 0 0 150 25 7 7 20 0 8 0 99 1 2\n"))
	if err != nil || used != 1750*time.Millisecond {
		t.Errorf("parseStat returned %v and the error %v, want 1.75s", used, err)
	}
	for _, text := range []string{"", "42 (a) S 1", "42 (a) S 1 42 42 0 -1 4194560 9 0 0 0 x 25"} {
		if _, err := parseStat([]byte(text)); err == nil {
			t.Errorf("%q was accepted", text)
		}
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
