package replica

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

// keepDiskBusy logs 4,000 MiB of new values on a model of a disk. A save gets the given number of bytes for each append
// of 4 MiB, and all of the time for which the log pauses.
func keepDiskBusy(bytesPerSecond, savedPerAppend int) (mostUnsaved int, paused time.Duration, logged string) {
	const appendBytes, saveEvery = 4 << 20, 96 << 20
	var out strings.Builder
	log := slog.New(slog.NewTextHandler(&out, nil))
	took := appendBytes * time.Second / time.Duration(bytesPerSecond)

	var lag saveLag
	var saving uint64
	left := 0
	for n := uint64(1); n <= 1000; n++ {
		time.Sleep(took)
		began := time.Now()
		lag.yield(took, time.Second, log)
		pause := time.Since(began)
		paused += pause

		lag.executed(n, appendBytes)
		mostUnsaved = max(mostUnsaved, lag.bytes)

		left -= savedPerAppend + int(pause.Seconds()*float64(bytesPerSecond))
		if left > 0 {
			continue
		}
		lag.saved(saving)
		if lag.bytes >= saveEvery {
			saving = n
			left = lag.bytes
		}
	}
	return mostUnsaved, paused, out.String()
}

func TestTheLogStaysBoundedWhileItStarvesTheSaves(t *testing.T) {
	for _, rate := range []int{7e6, 12e6, 50e6} {
		testport.Bubble(t, func(t *testing.T) {
			unsaved, _, logged := keepDiskBusy(rate, 128<<10)
			if unsaved > 384<<20 {
				t.Errorf("at %d bytes per second, %d MiB were unsaved, want at most 384", rate, unsaved>>20)
			}
			if n := strings.Count(logged, "use a faster disk"); n < 1 || n > 3 {
				t.Errorf("at %d bytes per second, there were %d warnings, want one every ten minutes", rate, n)
			}
		})
	}
}

func TestTheLogDoesNotPauseWhileSavesKeepUp(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		if _, paused, logged := keepDiskBusy(12e6, 4<<20); paused > 0 || logged != "" {
			t.Errorf("the log paused for %v, and the replica logged %q", paused, logged)
		}
	})
}
