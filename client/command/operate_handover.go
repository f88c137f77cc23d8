package command

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cli"
)

// handoverTimeout is how long handover waits by default. It covers several primaries in a row that are down.
const handoverTimeout = 30 * time.Second

// handoverJSON is the output of handover --json.
type handoverJSON struct {
	DryRun  bool   `json:"dry_run"`
	View    uint64 `json:"view"`
	Primary int    `json:"primary"`
}

func (p *program) handoverCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "handover",
		Short: "Ask the primary to pass the lead to the next replica",
		Long: `handover asks the primary to give up its view, waits until the next view has begun,
and prints the new primary. Requests are delayed by a few round trips, and none is
lost. Use it before working on the primary's host, or to move the lead nearer to the
clients. If the primary will not give way, use "accuse" instead.

The lead passes in the order of the indexes. A replica that is down is skipped, which
takes at most about view_change_timeout (2 s by default).

handover needs a key that is listed under admins or, with --key, the primary's own.
In a cluster of n replicas, each replica accepts a handover from administrators at
most once every 15*n seconds. Each handover asks a different replica, so you can pass
the lead once around the cluster without waiting. The limit does not apply to the
replica's own key.

Exit codes: 0 another view has begun; 1 the primary cannot be reached or cannot hand
over; 3 it refuses this key or was asked too recently; 4 no new view began in time.`,
		Args: cli.Args(0, 0, "no arguments"),
	}
	o := defineChange(cmd)
	p.runWithTimeout(cmd, handoverTimeout, "the new view", func(ctx context.Context, c *cluster, _ []string) error {
		client, err := c.admin()
		if err != nil {
			return err
		}
		report, text, err := handOver(ctx, client, *o.dryRun)
		if err == nil && c.ownReplica() < 0 { // An operator relies on their own replica alone.
			p.warnUnconfirmed(c)
		}
		if err != nil {
			return refusedIfDenied(err)
		}
		return p.report(*o.json, report, []byte(text))
	})
	return cmd
}

// handOver moves the lead, or checks that it could, and returns the outcome both for JSON output and as text.
func handOver(ctx context.Context, client *pbftclient.Client, dryRun bool) (handoverJSON, string, error) {
	if !dryRun {
		next, err := client.HandOver(ctx)
		return handoverJSON{View: next.View, Primary: next.Primary},
			fmt.Sprintf("replica %d is the primary of view %d\n", next.Primary, next.View), err
	}
	h, err := client.DryRunHandOver(ctx)
	return handoverJSON{DryRun: true, View: h.To.View, Primary: h.To.Primary},
		fmt.Sprintf("dry run: replica %d would give up view %d, and replica %d would be the primary of view %d\n",
			h.From.Primary, h.From.View, h.To.Primary, h.To.View), err
}
