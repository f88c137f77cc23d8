//go:build linux

package main

import (
	"os"
	"testing"
	"time"
)

func TestAWaitCountsFromTheLastRestart(t *testing.T) {
	begin := time.Unix(1000, 0)
	at := func(s int) time.Time { return begin.Add(time.Duration(s) * time.Second) }
	l := &oneLiar{
		p: &probe{acks: []ack{
			{asked: at(0), at: at(3)},
			{asked: at(4), at: at(20)}, // Replicas came back at 5 s and 12 s.
			{asked: at(21), at: at(27)},
		}},
		restarted: []time.Time{at(5), at(12), at(30)},
	}
	if all, undisturbed := l.slowestAnswer(); all != 16*time.Second || undisturbed != 8*time.Second {
		t.Errorf("the longest wait is %v in total and %v since a restart, want 16s and 8s", all, undisturbed)
	}
}

func TestCPUTimeOfAProcess(t *testing.T) {
	before, _, err := processUsage(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(time.Minute); time.Now().Before(end); {
		if now, _, err := processUsage(os.Getpid()); err != nil || now > before {
			if err != nil {
				t.Fatal(err)
			}
			return
		}
	}
	t.Error("a minute of work took no CPU time")
}
