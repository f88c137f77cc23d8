package pbft

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cmd/cli"
)

func (p *program) approveCommand() *cobra.Command {
	var write, force bool
	cmd := &cobra.Command{
		Use:   "approve ID",
		Short: "Approve another administrator's proposal",
		Long: `approve shows the proposal ID and approves it. Read it first, with "` + p.names.Self + ` proposals":
an approval cannot be taken back. ID is a digest of the proposal's content, so the
approval counts for nothing else.

The approval that completes admin_quorum puts the proposal into effect. It is refused
if the change would stop the cluster, or if a voter does not support it.

Exit codes: 0 the approval counts, 3 the cluster refuses this key, 8 it refuses the
approval, or there is no such open proposal.`,
		Args: cli.Args(1, 1, "the id of a proposal"),
		RunE: p.withFile(func(ctx context.Context, c *cluster, args []string) error {
			id, err := pbftclient.ParseProposalID(args[0])
			if err != nil {
				return cli.Misused(err)
			}
			if err := p.checkWrite(write); err != nil {
				return err
			}
			return p.approve(ctx, c, id, write, force)
		}),
	}
	cmd.Flags().BoolVar(&write, "write", false, "update the configuration file if the change takes effect")
	cmd.Flags().BoolVar(&force, "force", false,
		"approve a change if a quorum of the voters supports it, even if others do not")
	return cmd
}

func (p *program) approve(ctx context.Context, c *cluster, id pbftclient.ProposalID, write, force bool) error {
	a, err := c.agenda(ctx, true)
	if err != nil {
		return err
	}
	x, err := p.findProposal(a, id)
	if err != nil {
		return err
	}
	shown, err := a.show(ctx, []pbftclient.Proposal{*x})
	if err != nil {
		return err
	}
	fmt.Fprint(p.stdout, shown[0].text(c.publicKey()))
	if x.State == pbftclient.ProposalEnacted {
		err := p.print([]byte("it has already taken effect\n"))
		if err != nil || !write {
			return err
		}
		return p.refreshFile(c, a.Config, a.Config, true)
	}
	change, err := patiently(ctx, func() (*plan, error) {
		change, err := a.checkProposal(x, force)
		if errors.As(err, &notYetError{}) {
			copy(a.status, askAll(ctx, c, getStatus))
		}
		return change, err
	})
	if err != nil {
		return err
	}
	ordering, cancel := c.withTimeout(ctx, changeTimeout)
	defer cancel()
	r, err := a.client.Approve(ordering, id)
	if w, waiting := r.Waiting(); waiting {
		if write && x.Change != nil {
			p.noteNothingWritten()
		}
		format := "approved; it has %d of %d approvals now\n"
		if slices.Contains(x.Approvals, c.publicKey()) {
			format = "you had already approved it; it still has %d of %d approvals\n"
		}
		return p.print(fmt.Appendf(nil, format, w.Approvals, w.Needed))
	}
	if err := p.checkResult(r, err); err != nil {
		return err
	}
	if x.Grant != nil {
		return p.printGrant(x.Grant.Name, r)
	}
	return p.completeChange(ctx, c, change, r, write)
}

// checkProposal repeats, for an open proposal to change the configuration, the checks that its author's command
// performed. They must be repeated because they depend on the state of the replicas, and because the author may have
// skipped them. For any other proposal, checkProposal returns a plan that changes nothing.
func (a *agenda) checkProposal(x *pbftclient.Proposal, force bool) (*plan, error) {
	if x.Change == nil || x.State != pbftclient.ProposalOpen {
		return &plan{from: a.members, next: a.Config}, nil
	}
	if x.Change.From != a.Digest {
		return nil, errors.New("the configuration has just changed: try again")
	}
	next, err := a.parse(x.Change.Settings)
	if err != nil {
		return nil, err
	}
	if err := a.checkSupport(next, force); err != nil {
		return nil, err
	}
	approvals := len(x.Approvals)
	if !slices.Contains(x.Approvals, a.c.publicKey()) {
		approvals++
	}
	if approvals >= a.Config.AdminQuorum {
		err = a.checkRemaining(next)
	}
	return &plan{from: a.members, next: next}, err
}

// checkRemaining refuses a change that takes a replica out of service, unless the remaining replicas form a quorum.
func (m *members) checkRemaining(next *config.Config) error {
	for i, old := range m.Config.Nodes {
		n, s := next.Nodes[i], m.status[i].value
		staysUp := n.Addr() == old.Addr() && n.PeerPort == old.PeerPort && n.Key == s.GetNextKey() && m.takesPart(i)
		if old.Removed || n == old || staysUp {
			continue
		}
		if err := m.checkWithout(i, n.Removed && m.votes(i)); err != nil {
			return err
		}
	}
	return nil
}

func (p *program) withdrawCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "withdraw ID",
		Short: "Withdraw a proposal of your own",
		Args:  cli.Args(1, 1, "the id of a proposal"),
		RunE: p.withFile(func(ctx context.Context, c *cluster, args []string) error {
			id, err := pbftclient.ParseProposalID(args[0])
			if err != nil {
				return cli.Misused(err)
			}
			client, err := c.adminClient()
			if err != nil {
				return err
			}
			ctx, cancel := c.withTimeout(ctx, grantTimeout)
			defer cancel()
			r, err := client.Withdraw(ctx, id)
			if err := p.checkResult(r, err); err != nil {
				return err
			}
			return p.print(fmt.Appendf(nil, "proposal %s: withdrawn\n", id))
		}),
	}
}
