package pbft

import (
	"context"
	"sync"
	"time"

	"github.com/spf13/cobra"
)

// The commands' own timeouts say how long a replica may take to do its work. The time that the
// messages spend on the way is added to them, so that they hold at any distance.
const (
	// askTrips is the number of round trips for connecting and asking one question, with one to spare.
	askTrips = 5

	// orderTrips is the same for connecting, confirming the members and ordering a request.
	orderTrips = 10
)

// withTimeout returns a context that expires after the time that --timeout gives. Only the
// flag's default is extended by the distance.
func (c *cluster) withTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if c.timeoutGiven {
		return context.WithTimeout(ctx, timeout)
	}
	return withTrips(ctx, timeout, orderTrips, c.pool.RoundTrip)
}

func timeoutGiven(cmd *cobra.Command) bool { return cmd.Flags().Changed("timeout") }

// withTrips returns a context that expires after a timeout and a number of round trips. It calls
// roundTrip only when the timeout is over, since nothing may have been measured at the start.
func withTrips(parent context.Context, timeout time.Duration, trips int, roundTrip func() time.Duration) (context.Context, context.CancelFunc) {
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

// expiring is a context whose deadline is not known in advance. Unlike one that is canceled by
// a timer, it ends with context.DeadlineExceeded.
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
