package testport

import (
	"sync"
	"testing"
	"time"
)

// With synctest.Test in place of Bubble, this test crashes under the race detector.
func TestManyGoroutinesOfABubbleCanFireExpiredTimers(t *testing.T) {
	Bubble(t, func(t *testing.T) {
		start := time.Now()
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				for range 50_000 {
					<-time.After(0)
				}
			})
		}
		wg.Wait()
		if passed := time.Since(start); passed != 0 {
			t.Errorf("the fake clock advanced by %v, want 0", passed)
		}
	})
}
