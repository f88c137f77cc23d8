package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/command"
)

// readProgram reads and checks the file of --program, so that a mistake in it is reported before anything starts.
func (o *options) readProgram(cmd *cobra.Command) (err error) {
	given := cmd.Flags().Changed
	if given("program") {
		if given("etcd") || (given("app") && o.app != rules.ProgramApp) {
			return cli.Misused(errors.New("--program cannot be combined with --etcd or with another --app"))
		}
		o.app = rules.ProgramApp

		if o.source, err = command.ReadProgram(o.program); err != nil {
			return cli.BadConfig(err)
		}
		// The banner's commands are for another terminal, which may be in another directory.
		if o.program, err = filepath.Abs(o.program); err != nil {
			return err
		}
	}

	// The demo cannot know what its operations would mean to a program.
	if o.app == rules.ProgramApp && !given("rate") {
		o.rate = 0
	}
	return nil
}

// deploy proposes a program as the only administrator, and waits until it is active.
func (c *cluster) deploy(ctx context.Context, source string) error {
	return c.administer(ctx, func(ctx context.Context, client *pbftclient.Client) (*pbftclient.Plan, error) {
		return client.PlanProgram(ctx, source)
	})
}

// printProgramHints continues the banner's list of commands. client is the command line that reaches the cluster.
func (o *options) printProgramHints(w io.Writer, c *cluster, client string) {
	key := escape.ShellWord(filepath.Join(c.dir, "anna.pem"))
	fmt.Fprintf(w, "  %s submit 'YOUR OPERATION'\n", client)
	fmt.Fprintf(w, "\nThe program sees that caller as \"admin\". To call it as somebody else:\n\n")
	fmt.Fprintf(w, "  %[1]s grant anna --key-file %[2]s\n  %[1]s --key %[2]s submit 'YOUR OPERATION'\n", client, key)

	if o.program == "" {
		fmt.Fprintf(w, "\nThere is no program yet. To deploy one:\n\n  %s program propose FILE\n", client)
		return
	}
	fmt.Fprintf(w, "\nTo deploy the file again after you have changed it, keeping the data:\n\n")
	fmt.Fprintf(w, "  %s program propose %s\n", client, escape.ShellWord(o.program))
}
