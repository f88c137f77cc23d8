package command

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

func (p *program) idsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ids [NAME]",
		Short: "List the client ids that a name is using",
		Long: `ids prints the client ids that count towards the limit of NAME, one on each line.
NAME defaults to the name in the key file. Listing the ids of another name needs
the history right. "` + p.names.Self + ` retire" gives an id back.`,
		Args: cli.Args(0, 1, "at most one name"),
	}
	asJSON := cli.JSONFlag(cmd)
	return p.clientIDCommand(cmd, func(ctx context.Context, c *cluster, client *pbftclient.Client, args []string) error {
		name := c.name
		if len(args) > 0 {
			name = args[0]
		}
		if name == "" {
			return cli.Misused(errors.New("there is no key file with a name in it, so give the name as an argument"))
		}
		ids, err := client.IDs(ctx, name)
		if err != nil {
			return err
		}
		var text []byte
		for _, id := range ids {
			text = fmt.Appendln(text, escape.Printable(id))
		}
		return p.report(*asJSON, cli.List(ids), text)
	})
}

// retiredJSON is one line of retire --json.
type retiredJSON struct {
	DryRun bool   `json:"dry_run"`
	ID     string `json:"id"`
}

func (p *program) retireCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "retire ID...",
		Short: "Retire client ids permanently, so that their owner can use new ones",
		Long: `retire gives back client ids of the form NAME/..., which then no longer count
towards the limit of NAME. It needs the key of NAME.

This cannot be undone. No request under a retired id is ever executed again, and
the outcomes of its past requests are reported as expired. Stop the process that
uses the id first. "` + p.names.Self + ` ids" lists the ids that are in use.`,
		Args: cli.Args(1, math.MaxInt, "one or more client ids"),
	}
	o := defineChange(cmd)
	return p.clientIDCommand(cmd, func(ctx context.Context, _ *cluster, client *pbftclient.Client, ids []string) error {
		retire := client.RetireID
		verb := "retired"
		if *o.dryRun {
			retire = client.DryRunRetireID
			verb = "dry run: would retire"
		}
		for _, id := range ids {
			if err := retire(ctx, id); err != nil {
				return err
			}
			out := retiredJSON{DryRun: *o.dryRun, ID: id}
			if err := p.report(*o.json, out, fmt.Appendln(nil, verb, escape.Printable(id))); err != nil {
				return err
			}
		}
		return nil
	})
}

// clientIDCommand adds --timeout to cmd, and makes it call run with a client of the cluster.
func (p *program) clientIDCommand(
	cmd *cobra.Command, run func(context.Context, *cluster, *pbftclient.Client, []string) error,
) *cobra.Command {
	p.runWithTimeout(cmd, 30*time.Second, "the replicas", func(ctx context.Context, c *cluster, args []string) error {
		o := c.clientOptions()
		o.ClientID = c.name
		if c.name == "" && len(args) > 0 {
			o.ClientID = request.NameOf(args[0])
		}
		client, err := c.client(o)
		if err != nil {
			return err
		}
		return run(ctx, c, client, args)
	})
	return cmd
}
