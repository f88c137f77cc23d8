package pbft

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/internal/clusterview"
)

// orderTrips is the number of round trips for connecting, confirming the members and ordering a request, with some to
// spare. The commands' own timeouts say how long a replica may take to do its work. The time that messages spend in
// transit is added to them, so that they suit any network latency.
const orderTrips = 10

// withTimeout returns a context that expires after timeout. Time for network round trips is added, unless the user has
// set --timeout explicitly.
func (c *cluster) withTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if c.timeoutGiven {
		return context.WithTimeout(ctx, timeout)
	}
	return clusterview.WithTrips(ctx, timeout, orderTrips, c.pool.RoundTrip)
}

func timeoutGiven(cmd *cobra.Command) bool { return cmd.Flags().Changed("timeout") }
