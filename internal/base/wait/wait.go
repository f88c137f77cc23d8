// Package wait provides the ways in which goroutines wait: pauses, retries and periodic work that end with a context,
// wake-up calls, tasks that run side by side, and patience with what a host provides late.
package wait

import (
	"context"
	"time"
)

// Sleep waits for d, and reports false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// Every calls f at once, and then at the given interval until ctx ends.
func Every(ctx context.Context, interval time.Duration, f func()) {
	for ticks := time.Tick(interval); ctx.Err() == nil; {
		f()
		select {
		case <-ticks:
		case <-ctx.Done():
		}
	}
}

// Send sends v on ch, unless ctx ends first, in which case it returns the context's error.
func Send[T any](ctx context.Context, ch chan<- T, v T) error {
	select {
	case ch <- v:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// While returns a context that ends with ctx, and also when condition ends. It then has the given cause. The caller
// must call release.
func While(ctx, condition context.Context, cause error) (_ context.Context, release func()) {
	ctx, end := context.WithCancelCause(ctx)
	unregister := context.AfterFunc(condition, func() { end(cause) })
	return ctx, func() {
		unregister()
		end(nil)
	}
}
