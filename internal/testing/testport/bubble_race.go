//go:build race

package testport

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

// bubbles counts the running bubbles, and remembers the value that GOMAXPROCS had before the first of them.
var bubbles struct {
	sync.Mutex
	running, procs int
}

// Bubble is synctest.Test, on a single processor. In Go 1.26, all timers of a bubble share one context of the race
// detector, which crashes if two threads fire expired timers at the same time (go.dev/issue/78156). The detector still
// finds races, because it looks for missing synchronisation rather than for simultaneous accesses.
func Bubble(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	bubbles.Lock()
	if bubbles.running++; bubbles.running == 1 {
		bubbles.procs = runtime.GOMAXPROCS(1)
	}
	bubbles.Unlock()
	defer func() {
		bubbles.Lock()
		defer bubbles.Unlock()
		if bubbles.running--; bubbles.running == 0 {
			runtime.GOMAXPROCS(bubbles.procs)
		}
	}()
	synctest.Test(t, f)
}
