package command

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/offline"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// maxRuns bounds --runs, because each run needs an instance of the application.
const maxRuns = 10000

func (p *program) compareCommand() *cobra.Command {
	var runs int
	cmd := &cobra.Command{
		Use:     "compare DIR...",
		Aliases: []string{"determinism"},
		Short:   "Check that the application is deterministic, and find where replicas diverged",
		Long: `compare examines the data directories of one or more stopped replicas, such as
data/0 and data/1. It executes every batch in their logs many times, also with instances
of the application that have just been restored from the state. It compares the outcomes
with each other and with what each replica has recorded, and names the first batch and
the first key that differ. It changes nothing.

Use it when a cluster has split (docs/recovery.md), or after a test run. Stop the
replicas with SIGTERM, so that they save what they wrote.

Exit codes: 0 nothing differs, 1 something differs or could not be checked.`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cli.Misused(errors.New("compare needs the data directory of at least one replica, such as data/0"))
			}
			return nil
		},
		RunE: func(_ *cobra.Command, args []string) error {
			if runs < 3 || runs > maxRuns {
				return cli.Misused(fmt.Errorf("--runs must be between 3 and %d, got %d", maxRuns, runs))
			}
			return p.compare(args, runs)
		},
	}
	cmd.Flags().IntVar(&runs, "runs", apps.DefaultRuns, "execute each batch `N` times")
	return cmd
}

func (p *program) compare(dirs []string, runs int) error {
	name, err := applicationOf(dirs[0])
	if err != nil {
		return err
	}
	app, missing := p.apps.Find(name)
	c, err := offline.Compare(offline.CompareOptions{Dirs: dirs, New: app.New, Runs: runs})
	if err == nil {
		err = p.emitComparison(c)
	}
	switch {
	case err != nil:
		return err
	case c.Batch != 0:
		fmt.Fprintln(p.stdout, c.Difference)
		return errors.New("the batches do not always have the same outcome; docs/recovery.md explains how to continue")
	case c.Unchecked != 0:
		return fmt.Errorf("batch %d must be executed again, because no replica has recorded its effects: %w",
			c.Unchecked, missing)
	case c.Last == 0:
		fmt.Fprintln(p.stdout, "there is nothing to compare: the logs hold no batches after the saved states")
	case c.Executed:
		fmt.Fprintf(p.stdout, "batches %d to %d: nothing differs\n", c.First, c.Last)
	default:
		fmt.Fprintf(p.stdout, "batches %d to %d: nothing differs in what the replicas have recorded\n", c.First, c.Last)
		p.names.Notef(p.stderr, "warning: the batches were not executed again: %v", missing)
	}
	return nil
}

// applicationOf returns the name of the application whose state a data directory holds.
func applicationOf(dir string) (string, error) {
	data, err := storage.Inspect(dir, execution.Expendable)
	if err != nil {
		return "", err
	}
	return data.Config.StateMachine, data.Close()
}
