//go:build linux

package main

import (
	"testing"
	"time"
)

func TestAWaitCountsFromTheLastRestart(t *testing.T) {
	begin := time.Unix(1000, 0)
	at := func(s int) int64 { return begin.Add(time.Duration(s) * time.Second).UnixNano() }
	l := &oneLiar{
		p: &probe{ops: []operation{
			{Call: at(0), Return: at(3)},
			{Call: at(4), Return: at(20)}, // Replicas came back at 5 s and 12 s.
			{Call: at(21), Return: at(27)},
		}},
		restarted: []int64{at(5), at(12), at(30)},
	}
	if all, undisturbed := l.slowestAnswer(); all != 16*time.Second || undisturbed != 8*time.Second {
		t.Errorf("the longest wait is %v in total and %v since a restart, want 16s and 8s", all, undisturbed)
	}
}
