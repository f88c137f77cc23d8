package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cli"
)

// accuseJSON is the output of accuse --json.
type accuseJSON struct {
	Status  string `json:"status"`  // Status is "accused", "replaced" or "withdrawn".
	Replica int    `json:"replica"` // Replica is your replica, whose view and primary these are.
	View    uint64 `json:"view"`
	Primary int    `json:"primary"`
	DryRun  bool   `json:"dry_run"`
}

func (p *program) accuseCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "accuse PRIMARY",
		Short: "Tell your own replica to vote for replacing the primary",
		Long: `accuse tells your own replica to accuse the primary, whose index is PRIMARY. Once f+1
replicas accuse it, such as two of four, the next replica takes over, whether or not
the primary cooperates. Use it if the primary delays requests and will not hand over.

Your replica keeps working meanwhile. Its accusation stands until the primary is
replaced, you withdraw it, or your replica restarts, so the other operators need not
act at the same time.

accuse needs your replica's own key: pbft --key replica.pem accuse 0. If clients have
no keys in your cluster, run it on the replica's host with --replica instead.

Exit codes: 0 your replica has taken the order; 1 it cannot be reached or does not
vote, or PRIMARY is not the primary; 3 the key is not a replica's.`,
		Args: cli.Args(1, 1, "the index of the primary"),
	}
	withdraw := cmd.Flags().Bool("withdraw", false, "withdraw the accusation")
	replica := cmd.Flags().Int("replica", 0, "the `INDEX` of your replica, if clients have no keys")
	asJSON := cli.JSONFlag(cmd)
	dryRun := cli.DryRunFlag(cmd)
	p.runWithTimeout(cmd, handoverTimeout, "your replica", func(ctx context.Context, c *cluster, args []string) error {
		primary, err := parseIndex(args[0])
		if err != nil {
			return err
		}
		if err := c.Resolve(ctx, clusterview.AskTimeout); err != nil { // The file may predate the replica or its key.
			return err
		}
		own := *replica
		if !cmd.Flags().Changed("replica") {
			if own, err = c.replicaOfKey(); err != nil {
				return err
			}
		}
		if err := cmp.Or(c.checkIndex(own), c.checkIndex(primary)); err != nil {
			return err
		}
		order := c.accuse
		if *dryRun {
			order = c.rehearseAccusation
		}
		report, text, err := order(ctx, own, primary, *withdraw)
		if err != nil {
			return err
		}
		return p.report(*asJSON, report, []byte(text))
	})
	return cmd
}

// replicaOfKey returns the index of the replica whose key this client uses.
func (c *cluster) replicaOfKey() (int, error) {
	if c.key == nil {
		return 0, cli.Misused(errors.New("clients have no keys in this cluster, so name your replica with --replica"))
	}
	own := slices.IndexFunc(c.cfg.Nodes, func(n config.Node) bool { return n.Key == c.publicKey() })
	if own < 0 {
		return 0, coded{
			error: errors.New("this is not the key of a current replica: " +
				"specify your replica's own key file with --key"),
			code: exitRefused,
		}
	}
	return own, nil
}

// accuse gives the order to replica own, and returns the outcome both for JSON output and as text.
func (c *cluster) accuse(ctx context.Context, own, primary int, withdraw bool) (out accuseJSON, _ string, _ error) {
	r, err := pbftv1.NewClusterServiceClient(c.Conns[own]).Accuse(ctx,
		&pbftv1.AccuseRequest{Primary: uint32(primary), Withdraw: withdraw})
	out = accuseJSON{Replica: own, View: r.GetView(), Primary: int(r.GetPrimary())}
	switch {
	case clusterview.Denied(err):
		return out, "", coded{
			error: fmt.Errorf("replica %d takes this order only from its own operator: %s",
				own, clusterview.Describe(err)),
			code: exitRefused,
		}
	case err != nil:
		return out, "", fmt.Errorf("replica %d: %s", own, clusterview.Describe(err))
	case out.Primary != primary:
		out.Status = "replaced"
		return out, fmt.Sprintf("replica %d is the primary of view %d\n", out.Primary, out.View), nil
	case withdraw:
		out.Status = "withdrawn"
		return out, fmt.Sprintf("replica %d no longer accuses replica %d on your behalf\n", own, primary), nil
	}
	out.Status = "accused"
	return out, fmt.Sprintf("replica %d accuses replica %d, which will be replaced once %d replicas do so\n",
		own, primary, c.voters().WeakQuorum()), nil
}

// rehearseAccusation is like accuse, but only checks the order against the status of replica own.
func (c *cluster) rehearseAccusation(ctx context.Context, own, primary int, withdraw bool) (accuseJSON, string, error) {
	s, err := clusterview.GetStatus(ctx, c.Conns[own])
	out := accuseJSON{Status: "accused", Replica: own, View: s.GetView(), Primary: int(s.GetPrimary()), DryRun: true}
	switch holder, foreign := c.replicaOfKey(); {
	case c.key != nil && (foreign != nil || holder != own):
		return out, "", coded{
			error: fmt.Errorf("only the key of replica %d can give it this order", own),
			code:  exitRefused,
		}
	case err != nil:
		return out, "", fmt.Errorf("replica %d: %s", own, clusterview.Describe(err))
	case out.Primary != primary:
		return out, "", fmt.Errorf("the primary is replica %d, not replica %d", out.Primary, primary)
	case own == primary:
		return out, "", errors.New(`your replica is the primary, so use "pbft handover"`)
	case withdraw:
		out.Status = "withdrawn"
		return out, fmt.Sprintf("dry run: replica %d would no longer accuse replica %d\n", own, primary), nil
	}
	return out, fmt.Sprintf("dry run: replica %d would accuse replica %d\n", own, primary), nil
}
