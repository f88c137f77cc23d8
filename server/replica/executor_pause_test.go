package replica

import (
	"testing"
	"time"
)

func TestBackgroundWorkYieldsOnlyWhileBatchesArrive(t *testing.T) {
	const step = 4 * time.Millisecond
	var busy, idle time.Duration
	for now := time.Duration(0); now < 2*busyPeriod; now += step + pauseAfter(step, now+step) {
		if now < busyPeriod {
			busy += step
		} else {
			idle += step
		}
	}
	if busy > busyPeriod/7 || idle < busyPeriod*9/10 {
		t.Errorf("background work got %s of the first %s after a batch and %s of the next, want an eighth and nearly all",
			busy, busyPeriod, idle)
	}
}
