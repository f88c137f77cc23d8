package pbft

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/server/backup"
)

func (p *program) backupVerifyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "verify FILE",
		Short: "Check a backup, without the cluster",
		Long: `verify checks all of a backup, as "` + p.names.Other + ` restore" would with the configuration as
its --from file. It prints what the backup holds, and which keys were trusted. The
command connects to nobody and writes nothing. FILE - is standard input.

Exit codes: 0 valid, 1 damaged or not proved by the configuration, 2 the command line
or the configuration is wrong.`,
		Args: func(cmd *cobra.Command, args []string) error {
			// Do not fall back to taking a backup named "verify": a script with an empty variable would then conclude that its
			// backup is valid.
			if len(args) == 0 {
				return cli.Misused(errors.New(`which backup should be verified? Name its file; to write a backup named "verify", name it ./verify`))
			}
			return cli.Args(1, 1, "one file")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg, err := p.options.loadConfig()
			if err != nil {
				return cli.BadConfig(err)
			}
			name := args[0]
			if name == "-" {
				name = "the backup"
			}
			r, err := unlessStopped(cmd.Context(), func() (*backup.Reader, error) { return p.readWholeBackup(args[0], cfg) })
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			h := r.Header
			fmt.Fprintf(p.stdout, "%s is valid: %s\n", name, r.Describe())
			fmt.Fprintf(p.stdout, "It is of cluster %x, epoch %d, in format %d.\n", h.Cluster[:], h.State.Epoch, h.Format)
			fmt.Fprintf(p.stdout, "It holds %s.\nTrusted: %s.\n", r.DescribeContents(), r.DescribeTrust(p.options.config))
			fmt.Fprintf(p.stdout, "A restored cluster gets these settings:\n%s", h.DescribeSettings())
			p.warnOfBackup(r.Warnings(p.options.config))
			return nil
		},
	}
}

// readWholeBackup reads a backup to its end, which verifies it.
func (p *program) readWholeBackup(name string, trusted *config.Config) (*backup.Reader, error) {
	in := p.stdin
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return nil, errors.Unwrap(err) // The caller adds the file's name.
		}
		defer func() { _ = f.Close() }()
		in = f
	}
	r, err := backup.NewReader(in, trusted)
	if err != nil {
		return nil, err
	}
	for {
		if _, err := r.Next(); errors.Is(err, io.EOF) {
			return r, nil
		} else if err != nil {
			return nil, err
		}
	}
}
