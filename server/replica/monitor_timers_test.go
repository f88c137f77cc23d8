package replica

import (
	"testing"
	"time"
)

func TestAFaultIsReportedBeyondItsRetryButNotForEver(t *testing.T) {
	at := func(seconds int64) int64 { return time.Unix(1_800_000_009+seconds, 0).UnixMicro() }

	var faults recentCount
	faults.add(at(-120), 7)
	faults.add(at(0), 1)
	faults.add(at(0), 2)
	for seconds, want := range map[int64]uint64{0: 3, 110: 3, 120: 0} {
		if got := faults.total(at(seconds)); got != want {
			t.Errorf("after %d s, %d faults are reported, want %d", seconds, got, want)
		}
	}
}
