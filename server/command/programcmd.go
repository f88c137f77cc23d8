package command

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/sandbox"
	programapp "github.com/pbft-go/pbft/server/program"
)

// runsPrograms reports whether the named application is the one that runs programs. A user's own application may have
// the same name.
func (p *program) runsPrograms(name string) bool {
	found, err := p.apps.Find(name)
	if err != nil {
		return false
	}
	_, runs := found.New().(deployment.Runner)
	return runs
}

// checkProgramSettings refuses a cluster that is meant to run programs, but whose settings do not allow that.
func (p *program) checkProgramSettings(cfg *config.Config) error {
	if !p.runsPrograms(cfg.StateMachine) {
		return nil
	}
	if err := rules.CheckProgramSettings(cfg.RulesVersion, cfg.Signed(), cfg.MaxBatch); err != nil {
		return cli.BadConfig(err)
	}
	return nil
}

func (p *program) programCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "program",
		Short: "Try and test a program without a cluster",
		Long: `A program is a file of rules in Starlark, which the administrators deploy by vote.
"program run" tries one on this machine. See docs/programs.md.`,
		RunE: func(*cobra.Command, []string) error {
			return cli.Misused(fmt.Errorf(`program needs the command run; to deploy a file, use "%s program propose"`,
				p.names.Other))
		},
	}
	cmd.AddCommand(p.reporting(p.programRunCommand())...)
	return cmd
}

func (p *program) programRunCommand() *cobra.Command {
	var backup string
	cmd := &cobra.Command{
		Use:   "run FILE [TRANSCRIPT]",
		Short: "Run a program against a transcript, or against what you type",
		Long: `run executes the program in FILE as a replica would, and shows the results, events,
timers, fuel, printed text and stack traces. It reads these lines from TRANSCRIPT, or
else from standard input:

` + sandbox.Syntax + `

A transcript with expectations is a test, in which every failure must be expected. An
expectation that ends in ... accepts any rest of the line. The output is a transcript
too, so you can save it as a test. Nothing else is written.

Without --language, FILE runs in the newest language or, with --state, in the one that
it would get in the backup's cluster.

Exit codes: 0 all went as expected; 1 an expectation was not met, a migration failed
or, with --state, a timer failed; 2 a file or the command line is invalid.`,
		Args: cli.Args(1, 2, "a program and at most one transcript"),
	}

	language := cli.LanguageFlag(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		steps := "-"
		if len(args) == 2 {
			steps = args[1]
		}
		return p.runProgram(args[0], steps, backup, language())
	}
	cmd.Flags().StringVar(&backup, "state", "", "begin with the data in this `BACKUP`, and rehearse the upgrade to FILE")
	return cmd
}

func (p *program) runProgram(file, steps, backup string, chosen *uint64) error {
	source, err := sandbox.ReadProgram(file)
	if err != nil {
		return cli.BadConfig(err)
	}

	player := sandbox.Player{Out: p.stdout, Dir: filepath.Dir(steps), Rehearsal: backup != ""}
	in := p.stdin
	if steps == "-" {
		steps = "standard input"
		terminal, _ := in.(io.Writer)
		player.Interactive = cli.IsTerminal(terminal) && cli.IsTerminal(p.stdout)
	} else {
		f, err := os.Open(steps)
		if err != nil {
			return cli.BadConfig(err)
		}
		defer func() { _ = f.Close() }()
		in = f
	}

	if player.Sandbox, err = openSandbox(backup); err != nil {
		return cli.BadConfig(err)
	}
	language, err := player.LanguageFor(file, source, chosen)
	if err != nil {
		return cli.BadConfig(err)
	}
	if language != programapp.Language {
		fmt.Fprintf(p.stdout, "# the program runs in language %d\n", language)
	}

	if err := player.Start(file, source, language); err != nil {
		return err
	}
	if player.Interactive {
		fmt.Fprintln(p.stdout, `# Type a step, such as "anna: hello" or "wait 5s". Press Ctrl-D to end.`)
	}

	verdict, err := player.Play(in)
	if err != nil {
		return cli.BadConfig(fmt.Errorf("%s: %w", steps, err))
	}
	return p.reportVerdict(steps, verdict)
}

// openSandbox returns a sandbox with the state of the named backup, or an empty one if there is no name.
func openSandbox(backup string) (*sandbox.Sandbox, error) {
	if backup == "" {
		return sandbox.New(), nil
	}

	f, err := os.Open(backup)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()

	box, err := sandbox.FromBackup(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", backup, err)
	}
	return box, nil
}

func (p *program) reportVerdict(steps string, verdict sandbox.Verdict) error {
	verdict.Differences = cli.List(verdict.Differences)
	if err := p.emit(verdict); err != nil {
		return err
	}

	for _, difference := range verdict.Differences {
		fmt.Fprint(p.stderr, difference.Describe(steps))
	}
	if len(verdict.Differences) > 0 {
		return errors.New("the program has not done what the transcript expects")
	}

	if verdict.Checked > 0 {
		fmt.Fprintf(p.stdout, "# passed, with expectations for %d of %d steps\n", verdict.Checked, verdict.Steps)
	}
	return nil
}
