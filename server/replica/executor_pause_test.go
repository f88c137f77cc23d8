package replica

import (
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestBackgroundWorkYieldsOnlyWhileBatchesArrive(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		const step = 4 * time.Millisecond
		x := testExecutor(4)
		workUntil := func(end time.Time) (worked time.Duration) {
			for ; time.Now().Before(end); worked += step {
				began := x.clock()
				time.Sleep(step)
				time.Sleep(x.payForUpkeep(began))
			}
			return worked
		}
		busy, idle := workUntil(x.busyUntil()), workUntil(x.busyUntil().Add(busyPeriod))
		if busy > busyPeriod/7 || idle < busyPeriod*9/10 {
			t.Errorf("background work got %s of the first %s after a batch and %s of the next, want an eighth and nearly all",
				busy, busyPeriod, idle)
		}
	})
}
