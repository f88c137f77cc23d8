package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/request"
	programapp "github.com/pbft-go/pbft/server/program"
)

func (p *program) programCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "program",
		Short: "Propose a program of shared rules, or show its source",
		Long: `A cluster with the application "program" executes its operations with one file of
Starlark, which the administrators deploy and replace (see docs/programs.md). A program
is named by the SHA-256 of that file.`,
		Args: cli.Args(0, 0, "one of the commands propose and show"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.Misused(errors.New("program needs a command; the commands are " + commandNames(cmd)))
		},
	}
	cmd.AddCommand(p.programProposeCommand(), p.programShowCommand())
	return cmd
}

func (p *program) programProposeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "propose FILE",
		Short: "Propose a program, or deploy it if admin_quorum is 1",
		Long: `propose compiles FILE, and proposes it in place of the active program. If FILE is -,
it reads standard input. It needs an administrator's key.

If the program has a function upgrade, the replicas first try that on their current
state, and undo its changes. If it fails, nothing is proposed. --dry-run does the same,
and shows the difference from the active program. An upgrade would convert the data twice
if it is the same as that of the active program or a recent one, or if its file has
been active before, so nothing is proposed then either.

Once admin_quorum administrators have approved, the replicas run upgrade again, and keep
its changes. If it fails then, the old program and its data stay. The command that gives
the last approval waits for this outcome, and prints it.

Without --language, a file that has been active before keeps its version of the
language, and any other file gets the cluster's app_version.

Exit codes: 0 the program is active; 2 FILE is not a valid program; 4 the outcome is
unknown; 8 the cluster refuses the program or runs it already, or its upgrade fails or
is repeated; 10 the proposal, whose id is printed, is waiting for other administrators.`,
		Args: cli.Args(1, 1, "the file of a program"),
	}

	o := defineChange(cmd).withReason(cmd)
	language := cli.LanguageFlag(cmd)
	cmd.Flags().BoolVar(&o.wait, "wait", false, "wait for the other approvals, and for the outcome")
	cmd.Flags().BoolVar(&o.force, "force", false,
		"propose the program even if its upgrade fails now, cannot be tried, or has run already")
	cmd.RunE = p.withFile(func(ctx context.Context, c *cluster, args []string) error {
		return refusedIfDenied(p.proposeProgram(ctx, c, args[0], language(), o))
	})
	return cmd
}

func (p *program) proposeProgram(
	ctx context.Context, c *cluster, file string, language *uint64, o *changeOptions,
) error {
	source, err := p.readProgram(ctx, file)
	if err != nil {
		return cli.BadConfig(err)
	}
	client, err := c.programAdmin()
	if err != nil {
		return err
	}

	planning, cancel := c.withTimeout(ctx, changeTimeout)
	defer cancel()
	plan, err := planProgram(planning, client, source, language)
	if err != nil {
		return err
	}
	if err := programapp.CheckLanguage(plan.Program.Language); err != nil {
		return err
	}
	if err := programapp.CheckFile(inputName(file), source, plan.Program.Language); err != nil {
		return cli.BadConfig(invalidProgram(file, err))
	}
	if language == nil && plan.Program.Language < programapp.Language && !*o.json {
		p.names.Notef(p.stderr, "the program is proposed in language %d; to move to %d, "+
			"see docs/programs.md#versions-of-the-language", plan.Program.Language, programapp.Language)
	}

	if o.force {
		plan.Force()
	}
	deployment := &change{
		Plan:          plan,
		changeOptions: o,
		timeout:       changeTimeout,
		text:          func(e pbftclient.Effect) string { return e.Message },
	}
	if deployment.program, err = compareProgram(planning, client, plan.Program); err != nil {
		return err
	}
	plan.Changes = append(plan.Changes, deployment.program.warnings...)
	return p.carryOut(ctx, c, deployment)
}

func planProgram(ctx context.Context, c *pbftclient.Client, source string, language *uint64) (*pbftclient.Plan, error) {
	if language == nil {
		return c.PlanProgram(ctx, source)
	}
	return c.PlanProgramIn(ctx, source, *language)
}

// programAdmin is like keyedAdmin, but its advice leads to a cluster that runs programs.
func (c *cluster) programAdmin() (*pbftclient.Client, error) {
	if c.key == nil {
		return nil, cli.BadConfig(errors.New(`programs need a cluster whose clients have keys: use its configuration ` +
			`file, or create one with "pbftd init DIR --app program"`))
	}
	return c.admin()
}

// readProgram returns the source in a file, if it compiles. It converts nothing, so that the program's name is the
// SHA-256 that any other tool computes for the file.
func (p *program) readProgram(ctx context.Context, file string) (string, error) {
	source, err := unlessStopped(ctx, func() ([]byte, error) { return cli.ReadInput(file, p.stdin, request.MaxProgram) })
	if err != nil {
		return "", err
	}

	file = inputName(file)
	switch {
	case isUTF16(source):
		return "", fmt.Errorf("%s is encoded as UTF-16: save it as UTF-8", file)
	case len(source) > request.MaxProgram:
		return "", fmt.Errorf("%s is larger than the limit of %d bytes for a program: shorten it, or write the "+
			"application in Go (see docs/application.md)", file, request.MaxProgram)
	}

	if err := programapp.CheckFileEarly(file, string(source)); err != nil {
		return "", invalidProgram(file, err)
	}
	return string(source), nil
}

// isUTF16 reports whether text begins with a byte order mark of UTF-16, or with an ASCII character in that encoding.
func isUTF16(text []byte) bool {
	first := text[:min(len(text), 2)]
	return string(first) == "\xff\xfe" || string(first) == "\xfe\xff" || bytes.Count(first, []byte{0}) == 1
}

func inputName(file string) string {
	if file == "-" {
		return "standard input"
	}
	return file
}

func invalidProgram(file string, reasons error) error {
	return fmt.Errorf("%s is not a valid program:\n%w", inputName(file), reasons)
}

// awaitActivation returns the outcome of a deployment to which somebody else has given the last approval.
func (c *cluster) awaitActivation(ctx context.Context, id pbftclient.ProposalID) (pbftclient.Effect, error) {
	ctx, cancel := c.withTimeout(ctx, changeTimeout)
	defer cancel()
	return c.adminClient.AwaitActivation(ctx, id)
}
