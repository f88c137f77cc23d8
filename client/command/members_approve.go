package command

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cli"
)

func (p *program) approveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "approve ID",
		Short: "Approve another administrator's proposal",
		Long: `approve shows the proposal ID and approves it. An approval cannot be taken back, so
read the proposal first, with "` + p.names.Self + ` proposals" or --dry-run. ID is a digest of the
proposal's content, so the approval cannot count for anything else.

The approval that completes admin_quorum puts the proposal into effect. It is refused
if the change would stop the cluster, or if a voter does not support it.

For a program, approve shows the source and its difference from the active program, and
refuses a source that does not compile. It also refuses ambiguous indentation, which
--force accepts in language 0. It warns if the program's upgrade fails on the current
state. The last approval waits until the replicas have tried to activate the program,
and prints the outcome.

Exit codes: 0 the approval was counted; 3 the cluster refuses this key; 8 the cluster
refuses the approval, there is no such open proposal, or its program has failed.`,
		Args: cli.Args(1, 1, "the id of a proposal"),
	}

	o := defineMemberChange(cmd)
	cmd.RunE = p.withFile(func(ctx context.Context, c *cluster, args []string) error {
		id, err := parseProposalID(args[0])
		if err != nil {
			return err
		}
		if err := p.checkWrite(o.writes()); err != nil {
			return err
		}
		return p.approve(ctx, c, id, o)
	})
	return cmd
}

func parseProposalID(arg string) (pbftclient.ProposalID, error) {
	id, err := pbftclient.ParseProposalID(arg)
	if err != nil {
		return id, cli.Misused(err)
	}
	return id, nil
}

func (p *program) approve(ctx context.Context, c *cluster, id pbftclient.ProposalID, o *changeOptions) error {
	client, err := c.keyedAdmin()
	if err != nil {
		return err
	}
	plan, err := client.PlanApproval(ctx, id, o.force)
	if err != nil {
		return refusedIfDenied(err)
	}

	shown := showProposal(plan.Proposal)
	if err := shown.reviewProgram(ctx, client, plan.Proposal); err != nil {
		return err
	}
	if !*o.json {
		fmt.Fprint(p.stdout, shown.text(c.publicKey()), p.programText(shown, true))
	}

	text := func(e pbftclient.Effect) string {
		switch {
		case plan.Unneeded && plan.Program == nil:
			return "it has already taken effect"
		case plan.Grant != nil:
			return plan.Grant.Name + ": " + e.Message
		}
		return e.Message
	}
	approval := &change{Plan: plan, changeOptions: o, timeout: changeTimeout, text: text, program: shown.Program}
	return p.carryOut(ctx, c, approval)
}

func (p *program) withdrawCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "withdraw ID", Short: "Withdraw one of your own proposals"}
	return p.closingCommand(cmd, pbftclient.PlanWithdrawal)
}

func (p *program) rejectCommand() *cobra.Command {
	return p.closingCommand(&cobra.Command{
		Use:   "reject ID",
		Short: "Reject another administrator's proposal",
		Long: `reject records that you oppose the proposal ID. The proposal is closed once the
remaining administrators are too few to approve it. Until then, you can still approve it.`,
	}, pbftclient.PlanRejection)
}

// closingCommand completes a command that withdraws or rejects a proposal.
func (p *program) closingCommand(cmd *cobra.Command, plan func(pbftclient.ProposalID) *pbftclient.Plan) *cobra.Command {
	o := defineChange(cmd).withReason(cmd)
	cmd.Args = cli.Args(1, 1, "the id of a proposal")
	cmd.RunE = p.withFile(func(ctx context.Context, c *cluster, args []string) error {
		id, err := parseProposalID(args[0])
		if err != nil {
			return err
		}
		if _, err := c.keyedAdmin(); err != nil {
			return err
		}
		return p.carryOut(ctx, c, &change{
			Plan: plan(id), changeOptions: o, timeout: grantTimeout,
			text: func(e pbftclient.Effect) string { return fmt.Sprintf("proposal %s: %s", id, e.Message) },
		})
	})
	return cmd
}
