package command

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/backup"
	"github.com/pbft-go/pbft/server/internal/offline"
	"github.com/pbft-go/pbft/server/statemachine"
)

func (p *program) checkCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "check DIR",
		Short: "Examine a data directory and print what it holds",
		Long: `check examines the data directory of a stopped replica, such as data/0. It verifies
every record of the log, every key of the state, and their digests. It also compares the
data with the signatures in it, and so detects an entry that was altered together with
its checksums. It changes nothing.

Exit codes: 0 the data is intact, 1 it is damaged, altered or in use.`,
		Example: p.names.Example("check demo/data/0"),
		Args:    cli.Args(1, 1, "one directory"),
		RunE: func(_ *cobra.Command, args []string) error {
			if backup.IsFile(args[0]) {
				return fmt.Errorf("%s is a backup, not a data directory: check it with \"%s backup verify\"",
					args[0], p.names.Other)
			}
			return p.check(args[0])
		},
	}
}

func (p *program) dumpCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dump DIR",
		Short: "Print the history in a data directory, as one line of JSON",
		Long: `dump prints all executed requests in the data directory of a stopped replica, in
order and in the format that "` + p.names.Other + ` dump" uses for a running cluster:
[[[client, number], "data"], …]. If any batches are missing, it lists them on standard
error, prints the rest, and exits with 1. It changes nothing.`,
		Args: cli.Args(1, 1, "one directory"),
		RunE: func(_ *cobra.Command, args []string) error {
			missing, err := offline.Dump(args[0], p.stdout)
			for _, r := range missing {
				fmt.Fprintf(p.stderr, "%s: batches %d to %d are missing\n", p.names.Short, r.First, r.Last)
			}
			if err == nil && len(missing) > 0 {
				return errors.New("the dump is incomplete")
			}
			return err
		},
	}
	cli.AlwaysJSON(cmd)
	return cmd
}

// appOrStandIn returns an instance of the named application. If this program does not contain it, the result is a
// stand-in, which is enough to seal a replica that was stopped gracefully. Such a replica has saved the effects of all
// its batches, so none of them is executed again.
func (p *program) appOrStandIn(name string) statemachine.StateMachine {
	app, err := p.apps.Find(name)
	if err != nil {
		p.warnAll([]string{"cannot check that the application accepts the new state: " + escape.Printable(err.Error())})
		return standIn{err}
	}
	return app.New()
}

// A standIn takes the place of an application that the program does not contain.
type standIn struct{ missing error }

// Apply panics, which Seal reports as an error.
func (s standIn) Apply(*statemachine.Batch, statemachine.State, *statemachine.Results) {
	panic(s.missing)
}

// TakesOrderedReads implements orderedread.Wrapper, because only the application could answer them.
func (standIn) TakesOrderedReads() {}

// MaxVersion implements statemachine.Versioned.
func (standIn) MaxVersion() uint64 { return rules.MaxVersion }
