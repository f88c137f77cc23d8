package pbft

import (
	"context"
	"sync"
	"time"

	"github.com/spf13/cobra"
)

// The commands' own timeouts say how long a replica may take to do its work. The time that messages spend in transit is
// added to them, so that they suit any network latency.
const (
	// askTrips is the number of round trips for connecting and asking one question, with one to spare.
	askTrips = 5

	// orderTrips is the corresponding number for connecting, confirming the members and ordering a request.
	orderTrips = 10
)

// withTimeout returns a context that expires after timeout. Time for network round trips is added, unless the user has
// set --timeout explicitly.
func (c *cluster) withTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if c.timeoutGiven {
		return context.WithTimeout(ctx, timeout)
	}
	return withTrips(ctx, timeout, orderTrips, c.pool.RoundTrip)
}

func timeoutGiven(cmd *cobra.Command) bool { return cmd.Flags().Changed("timeout") }

// withTrips returns a context that expires after timeout plus the given number of round trips. It calls roundTrip only
// once timeout has elapsed, since no round trip may have been measured at the start.
func withTrips(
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
