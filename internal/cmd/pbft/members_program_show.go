package pbft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cmd/cli"
)

// A programChoice says which program to show. At most one field is set, and none for the active program.
type programChoice struct {
	proposal *pbftclient.ProposalID
	receipt  string
	batch    uint64
	sha256   string
}

func (p *program) programShowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show [PROPOSAL]",
		Short: "Print the source of the active program, or of another one",
		Long: `show prints the source of the active program, or of the one in the proposal with the
id PROPOSAL. With --receipt or --batch, it prints the program that was active then,
for as long as a replica has that batch in its history.

A file or a pipe gets the exact bytes. On a terminal, the lines are numbered, and every
character outside printable ASCII is shown as an escape.

No single replica can falsify the source. The command needs the read right.

Exit codes: 0 the source was printed; 3 the cluster refuses this key; 7 the batch has
not been executed; 8 there is no such proposal, or the cluster runs another
application; 9 no program had been deployed.`,
		Args: cli.Args(0, 1, "at most one proposal id"),
	}

	var choice programChoice
	asJSON := cli.JSONFlag(cmd)
	cmd.Flags().StringVar(&choice.receipt, "receipt", "", "show the program that executed the receipt in `FILE`")
	cmd.Flags().Uint64Var(&choice.batch, "batch", 0, "show the program that executed batch `N`")
	cmd.Flags().StringVar(&choice.sha256, "sha256", "", "show the program with this `DIGEST`")

	cmd.PreRunE = choice.parse
	cmd.RunE = p.withFile(func(ctx context.Context, c *cluster, _ []string) error {
		name, source, err := p.findProgram(ctx, c, &choice)
		if errors.Is(err, pbftclient.ErrNotExecuted) {
			return coded{error: err, code: exitNotExecuted}
		}
		if err != nil {
			return refusedIfDenied(err)
		}

		text := source
		if cli.IsTerminal(p.stdout) {
			text = "program " + name + "\n" + numberedSource(source, p.width())
		}
		return p.report(*asJSON, showSource(name, source), []byte(text))
	})
	return cmd
}

// parse checks the flags, and reads the argument.
func (choice *programChoice) parse(cmd *cobra.Command, args []string) error {
	given := len(args)
	for _, name := range []string{"receipt", "batch", "sha256"} {
		flag := cmd.Flags().Lookup(name)
		if !flag.Changed {
			continue
		}

		// A script whose variable is unset must not get the active program instead.
		if flag.Value.String() == flag.DefValue {
			return cli.Misused(fmt.Errorf("--%s must not be %q", name, flag.DefValue))
		}
		given++
	}
	if given > 1 {
		return cli.Misused(errors.New("give only one of PROPOSAL, --receipt, --batch and --sha256"))
	}
	if len(args) == 0 {
		return nil
	}

	id, err := pbftclient.ParseProposalID(args[0])
	if err != nil {
		return cli.Misused(fmt.Errorf("%w; for a receipt or a batch, use --receipt or --batch", err))
	}
	choice.proposal = &id
	return nil
}

// findProgram returns the SHA-256 and the source of the chosen program.
func (p *program) findProgram(ctx context.Context, c *cluster, choice *programChoice) (name, source string, err error) {
	client, err := c.programAdmin()
	if err != nil {
		return "", "", err
	}
	ctx, cancel := c.withTimeout(ctx, changeTimeout)
	defer cancel()

	switch {
	case choice.proposal != nil:
		return p.proposedProgram(ctx, client, *choice.proposal)
	case choice.sha256 != "":
		name = strings.ToLower(choice.sha256)
	case choice.receipt != "":
		name, err = p.programOfReceipt(ctx, c, choice.receipt)
	case choice.batch != 0:
		name, err = client.ProgramAt(ctx, choice.batch)
	default:
		name, err = client.ActiveProgram(ctx)
	}
	if err != nil {
		return "", "", err
	}

	if name == "" {
		why := "no program had been deployed when that batch was executed"
		if *choice == (programChoice{}) {
			why = noProgramYet
		}
		return "", "", coded{error: errors.New(why), code: exitAbsent}
	}

	source, err = client.ProgramSource(ctx, name)
	return name, source, err
}

const noProgramYet = `no program has been deployed yet; an administrator deploys one with "pbft program propose FILE"`

func (p *program) proposedProgram(
	ctx context.Context, client *pbftclient.Client, id pbftclient.ProposalID,
) (name, source string, err error) {
	all, err := client.Proposals(ctx, true)
	if err != nil {
		return "", "", err
	}

	i := slices.IndexFunc(all, func(x pbftclient.Proposal) bool { return x.ID == id && x.Program != nil })
	if i < 0 {
		err := fmt.Errorf("there is no proposal %s for a program; \"%s\" lists the proposals, "+
			"and --sha256 finds a program by its own digest", id, p.line("proposals", "--all"))
		return "", "", coded{error: err, code: exitApplication}
	}
	return all[i].Program.SHA256, all[i].Program.Source, nil
}

// programOfReceipt returns the SHA-256 of the program that executed a receipt's request. It verifies the receipt, since
// a forged batch number, or one from another cluster, would lead to the wrong program.
func (p *program) programOfReceipt(ctx context.Context, c *cluster, file string) (string, error) {
	text, err := unlessStopped(ctx, func() ([]byte, error) { return cli.ReadInput(file, p.stdin, pbftclient.MaxReceipt) })
	if err != nil {
		return "", cli.BadConfig(err)
	}
	receipt, err := pbftclient.ParseReceipt(text)
	if err != nil {
		return "", cli.BadConfig(fmt.Errorf("%s: %w", file, err))
	}

	if _, err := pbftclient.VerifyReceipt(c.file, receipt); err != nil {
		return "", fmt.Errorf("%s is not valid under %s: %w\nif it predates a seal, a restore or a change of keys, "+
			"\"%s\" prints a new receipt", file, p.options.config, err,
			printable(p.line("receipt", receipt.GetClient(), receipt.GetNumber())))
	}
	if receipt.GetKind() == pbftv1.RequestKind_REQUEST_KIND_CONFIG {
		return "", cli.BadConfig(fmt.Errorf("%s is the receipt of an administrative request, which no program executes",
			file))
	}

	return c.adminClient.ProgramAt(ctx, receipt.GetN())
}
