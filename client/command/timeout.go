package command

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/internal/clusterview"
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

// runWithTimeout adds --timeout to cmd, and makes it call run as withFile does, within that time. In the help text of
// the flag, what names the thing that the command waits for.
func (p *program) runWithTimeout(cmd *cobra.Command, usual time.Duration, what string, run clusterCommand) {
	timeout := cmd.Flags().Duration("timeout", usual, "wait this `DURATION` for "+what)
	cmd.PreRunE = func(*cobra.Command, []string) error { return checkTimeout(*timeout) }
	cmd.RunE = p.withFile(func(ctx context.Context, c *cluster, args []string) error {
		ctx, cancel := c.withTimeout(ctx, *timeout)
		defer cancel()
		return run(ctx, c, args)
	})
}
