package replies

import (
	"testing"
	"time"
)

const ms = time.Millisecond

// observe checks every 20 ms for ten minutes. It returns for how long the client showed its requests, and how often it
// began to. wait returns the age of the oldest request.
func observe(bytes int, wait func(*Grievance, time.Duration) time.Duration) (shown time.Duration, begun int) {
	var g Grievance
	c := GrievanceCheck{Interval: 20 * ms, Patience: time.Second, Bytes: bytes}
	for ; c.Now < 10*time.Minute; c.Now += c.Interval {
		c.Wait = wait(&g, c.Now)
		if g.Update(c) {
			begun++
		}
		if g.Shows(c.Now) {
			shown += c.Interval
		}
	}
	return shown, begun
}

func lateIf(late bool) time.Duration {
	if late {
		return 500 * ms
	}
	return 4 * ms
}

func TestAWitnessThatHelpsIsKept(t *testing.T) {
	shown, begun := observe(100, func(g *Grievance, now time.Duration) time.Duration {
		return lateIf(!g.Shows(now) || g.Witness(7) == 1) // The first witness is an accomplice.
	})
	if shown < 595*time.Second || begun > 5 {
		t.Errorf("requests were shown for %v after %d pauses, want nearly ten minutes and at most 5", shown, begun)
	}
}

func TestABusyClusterIsSeldomSentCopies(t *testing.T) {
	always := func(*Grievance, time.Duration) time.Duration { return lateIf(true) }
	if shown, _ := observe(100, always); shown == 0 || shown > 36*time.Second {
		t.Errorf("requests were shown for %v of ten minutes, want some, and at most 36s", shown)
	}
	if shown, _ := observe(100<<10, always); shown > 0 {
		t.Errorf("a client with a backlog of its own showed its requests for %v", shown)
	}
}

func TestOccasionalStallsAreSoonForgotten(t *testing.T) {
	shown, begun := observe(100, func(_ *Grievance, now time.Duration) time.Duration {
		return lateIf(now%time.Minute < 150*ms)
	})
	if begun != 10 || shown > 20*time.Second {
		t.Errorf("ten stalls caused %d terms that lasted %v in all, want 10 and 20s", begun, shown)
	}
}

func TestAClientThatWasSuspendedDoesNotBlameThePrimary(t *testing.T) {
	var g Grievance
	if g.Update(GrievanceCheck{Now: time.Minute, Interval: 20 * ms, Patience: time.Second, Wait: time.Minute}) {
		t.Error("one late check brought a witness")
	}
}

func TestCopiesAreLimitedBetweenChecksAndByTheBacklog(t *testing.T) {
	var g Grievance
	if !g.TakeCopy(100<<10) || g.TakeCopy(100<<10) {
		t.Error("want a copy of the first of two large requests, and none of the second")
	}

	g.Update(GrievanceCheck{Now: 20 * ms, Patience: time.Second, Wait: 20 * ms, Bytes: 200 << 10})
	if g.TakeCopy(1) {
		t.Error("a request was copied despite a large backlog")
	}

	g.Update(GrievanceCheck{Now: 40 * ms, Patience: time.Second})
	if !g.TakeCopy(100 << 10) {
		t.Error("no request was copied after the backlog had gone")
	}
}

// The last requests of a flood are made after its peak, but they still wait behind the rest.
func TestTheTailOfAFloodIsNotHeldAgainstThePrimary(t *testing.T) {
	var g Grievance
	c := GrievanceCheck{Interval: 20 * ms, Patience: time.Second}
	for ; c.Now < 2*time.Second; c.Now += c.Interval {
		c.Bytes = (1000 - int(c.Now/(2*ms))) << 10 // The primary serves 1 KiB every 2 ms.
		c.Wait = c.Now
		if c.Bytes < 100<<10 {
			c.Wait -= 100 * ms
		}
		if g.Update(c) {
			t.Fatalf("a witness was brought after %v, with %d bytes left", c.Now, c.Bytes)
		}
	}
}

func TestTheRecordOfAShrinkingBacklogIsBounded(t *testing.T) {
	var g Grievance
	c := GrievanceCheck{Interval: 20 * ms, Patience: time.Second}
	for c.Bytes = 1 << 20; c.Bytes > 0; c.Bytes -= 100 {
		c.Now += c.Interval
		c.Wait = c.Now
		g.Update(c)
	}
	if len(g.peaks) > 130 {
		t.Errorf("%d peaks are kept, want at most 130", len(g.peaks))
	}
}
