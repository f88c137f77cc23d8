package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cli"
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
character outside printable ASCII is shown as an escape. A terminal and --json also get
the version of the program's language.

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
		shown, err := p.findProgram(ctx, c, &choice, *asJSON || cli.IsTerminal(p.stdout))
		if errors.Is(err, pbftclient.ErrNotExecuted) {
			return coded{error: err, code: exitNotExecuted}
		}
		if err != nil {
			return refusedIfDenied(err)
		}

		text := shown.Source
		if cli.IsTerminal(p.stdout) {
			text = []byte(shown.heading() + numberedSource(string(text), p.width()))
		}
		return p.report(*asJSON, shown, text)
	})
	return cmd
}

func (s *shownProgram) heading() string {
	if s.Language == nil {
		return fmt.Sprintf("program %s\n", s.SHA256)
	}
	return fmt.Sprintf("program %s, in language %d\n", s.SHA256, *s.Language)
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

// findProgram returns the chosen program.
func (p *program) findProgram(
	ctx context.Context, c *cluster, choice *programChoice, withLanguage bool,
) (*shownProgram, error) {
	client, err := c.programAdmin()
	if err != nil {
		return nil, err
	}
	ctx, cancel := c.withTimeout(ctx, changeTimeout)
	defer cancel()

	batch := choice.batch
	if choice.receipt != "" {
		if batch, err = p.batchOfReceipt(ctx, c, choice.receipt); err != nil {
			return nil, err
		}
	}

	var name string
	switch {
	case choice.proposal != nil:
		return p.proposedProgram(ctx, client, *choice.proposal)
	case choice.sha256 != "":
		name = strings.ToLower(choice.sha256)
	case batch != 0:
		name, err = client.ProgramAt(ctx, batch)
	default:
		name, err = client.ActiveProgram(ctx)
	}
	if err != nil {
		return nil, err
	}

	if name == "" {
		why := "no program had been deployed when that batch was executed"
		if *choice == (programChoice{}) {
			why = noProgramYet
		}
		return nil, coded{error: errors.New(why), code: exitAbsent}
	}

	source, err := client.ProgramSource(ctx, name)
	if err != nil {
		return nil, err
	}

	// One replica's word is enough for the source, but the language needs several, which may be down.
	shown := showSource(name, source)
	if !withLanguage {
		return shown, nil
	}
	if language, ok, err := client.ProgramLanguage(ctx, name, cmp.Or(batch, math.MaxUint64)); ok && err == nil {
		shown.Language = &language
	}
	return shown, nil
}

const noProgramYet = `no program has been deployed yet; an administrator deploys one with "pbft program propose FILE"`

func (p *program) proposedProgram(
	ctx context.Context, client *pbftclient.Client, id pbftclient.ProposalID,
) (*shownProgram, error) {
	all, err := client.Proposals(ctx, true)
	if err != nil {
		return nil, err
	}

	i := slices.IndexFunc(all, func(x pbftclient.Proposal) bool { return x.ID == id && x.Program != nil })
	if i < 0 {
		err := fmt.Errorf("there is no proposal %s for a program; \"%s\" lists the proposals, "+
			"and --sha256 finds a program by its own digest", id, p.line("proposals", "--all"))
		return nil, coded{error: err, code: exitApplication}
	}

	proposed := all[i].Program
	shown := showSource(proposed.SHA256, proposed.Source)
	shown.Language = &proposed.Language
	return shown, nil
}

// batchOfReceipt returns the number of the batch that executed a receipt's request. It verifies the receipt, since
// a forged batch number, or one from another cluster, would lead to the wrong program.
func (p *program) batchOfReceipt(ctx context.Context, c *cluster, file string) (uint64, error) {
	text, err := unlessStopped(ctx, func() ([]byte, error) { return cli.ReadInput(file, p.stdin, pbftclient.MaxReceipt) })
	if err != nil {
		return 0, cli.BadConfig(err)
	}
	receipt, err := pbftclient.ParseReceipt(text)
	if err != nil {
		return 0, cli.BadConfig(fmt.Errorf("%s: %w", file, err))
	}

	if _, err := pbftclient.VerifyReceipt(c.file, receipt); err != nil {
		return 0, fmt.Errorf("%s is not valid under %s: %w\nif it predates a seal, a restore or a change of keys, "+
			"\"%s\" prints a new receipt", file, p.options.config, err,
			printable(p.line("receipt", receipt.GetClient(), receipt.GetNumber())))
	}
	if receipt.GetKind() == pbftv1.RequestKind_REQUEST_KIND_CONFIG {
		return 0, cli.BadConfig(fmt.Errorf("%s is the receipt of an administrative request, which no program executes",
			file))
	}

	return receipt.GetN(), nil
}
