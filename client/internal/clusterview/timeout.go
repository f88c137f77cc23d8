package clusterview

import (
	"context"
	"sync"
	"time"
)

// AskTrips is the number of round trips for connecting and asking one question, with one to spare.
const AskTrips = 5

// WithTrips returns a context that expires after timeout plus the given number of round trips. It calls roundTrip only
// once timeout has elapsed, since no round trip may have been measured at the start.
func WithTrips(
	parent context.Context, timeout time.Duration, trips int, roundTrip func() time.Duration,
) (context.Context, context.CancelFunc) {
	ctx := &expiring{Context: parent, done: make(chan struct{})}
	go func() {
		for _, wait := range []func() time.Duration{
			func() time.Duration { return timeout },
			func() time.Duration { return time.Duration(trips) * roundTrip() },
		} {
			select {
			case <-time.After(wait()):
			case <-ctx.done:
				return
			case <-parent.Done():
				ctx.end(parent.Err())
				return
			}
		}
		ctx.end(context.DeadlineExceeded)
	}()
	if err := parent.Err(); err != nil {
		ctx.end(err)
	}
	return ctx, func() { ctx.end(context.Canceled) }
}

// expiring is a context whose deadline is not known in advance. Unlike a context that is cancelled by a timer, it ends
// with context.DeadlineExceeded.
type expiring struct {
	context.Context //nolint:containedctx // the parent

	done chan struct{}
	once sync.Once
	err  error // err is set before done is closed.
}

func (x *expiring) end(err error) {
	x.once.Do(func() {
		x.err = err
		close(x.done)
	})
}

func (x *expiring) Done() <-chan struct{} { return x.done }

func (x *expiring) Err() error {
	select {
	case <-x.done:
		return x.err
	default:
		return nil
	}
}
