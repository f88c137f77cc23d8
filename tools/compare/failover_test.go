//go:build linux

package main

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestAPutThatIsLostWithTheLeaderDoesNotLengthenThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var backAt time.Time
		fail := func() error {
			backAt = time.Now().Add(time.Second)
			return nil
		}
		put := func(ctx context.Context) error {
			if time.Now().Before(backAt) {
				<-ctx.Done()
			}
			return ctx.Err()
		}

		if pause, err := measurePause(t.Context(), time.Second, put, fail); pause != time.Second || err != nil {
			t.Errorf("the pause is %v (error: %v), want 1s", pause, err)
		}
	})
}
