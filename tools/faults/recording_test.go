//go:build linux

package main

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

func TestOnlyFailedOperationsAreReported(t *testing.T) {
	ops := []operation{
		{Client: "app/1", Number: 7, Op: "get key1", Known: true, Result: "v"},
		{Client: "app/2", Number: 8, Op: "delete key0", Error: "late", Failed: true},
		{Client: "app/3", Number: 9, Op: "delete key0", Error: "abandoned"},
	}
	if p := failures(ops); len(p) != 1 ||
		!strings.Contains(p[0], `1 operations failed; the first is: ["app/2", 8] delete key0: late`) {
		t.Errorf("got the failures %q, want only the delete of app/2", p)
	}
}

func TestAClientLearnsTheValueThatTheModelHas(t *testing.T) {
	random, v := rand.New(rand.NewPCG(1, 0)), value("")
	for i := range 1000 {
		op := operation{Op: draw(random, 0, []value{v, "stale"}[i%2], fmt.Sprint(i))}
		if op.Result, v = step(v, op.Op); valueAfter(op) != v {
			t.Fatalf("after %q returned %q, the client expects %q, but the value is %q", op.Op, op.Result, valueAfter(op), v)
		}
	}
}

func TestPausesAreMeasuredOverAllClientsAndOverEachOne(t *testing.T) {
	op := func(client string, call, back int64, known bool) operation {
		return operation{Client: client, Call: call, Return: back, Known: known}
	}
	ops := []operation{
		op("a", 0, 10, true), op("b", 5, 40, true), op("a", 11, 100, true), op("b", 41, 70, false), op("b", 71, 120, true),
	}
	at := answers(ops)
	if got := longestGap(at, 0, 130); got != 60*time.Nanosecond {
		t.Errorf("longest gap is %d, want 60", got)
	}
	if got := longestGap(at, 0, 300); got != 180*time.Nanosecond {
		t.Errorf("longest gap up to the end is %d, want 180", got)
	}
	if got := longestGap(at, 15, 30); got != 15*time.Nanosecond {
		t.Errorf("longest gap without an answer is %d, want 15", got)
	}
	if got := longestWait(ops); got != 90*time.Nanosecond {
		t.Errorf("longest wait of a client is %d, want 90", got)
	}
}
