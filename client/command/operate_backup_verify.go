package command

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftbackup"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/server/backup"
)

func (p *program) backupVerifyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify FILE",
		Short: "Check a backup without contacting the cluster",
		Long: `verify checks a whole backup, as "` + p.names.Other + ` recover restore" would with the same
configuration. It prints what the backup holds, and which keys were trusted. It
makes no connections and writes no files. If FILE is -, it reads standard input.
If FILE is an increment, name all earlier backups of its series with --base.

Exit codes: 0 the backup is valid; 1 it is damaged, cannot be verified with the
configuration, or lacks entries of the log application; 2 the command line or the
configuration is wrong.`,
		Args: func(cmd *cobra.Command, args []string) error {
			// Do not fall back to taking a backup named "verify": a script with an empty variable would then conclude that its
			// backup is valid.
			if len(args) == 0 {
				return cli.Misused(errors.New(`name the backup that should be verified; ` +
					`to write a backup to a file called "verify", name it ./verify`))
			}
			return cli.Args(1, 1, "one file")(cmd, args)
		},
	}
	bases := cmd.Flags().StringSlice("base", nil, "the earlier backups `FILE,…` that an increment builds on, in any order")
	asJSON := cli.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		cfg, err := p.options.loadConfig()
		if err != nil {
			return cli.BadConfig(err)
		}
		name := args[0]
		if name == "-" {
			name = "the backup"
		}
		info, err := unlessStopped(cmd.Context(), func() (*pbftbackup.Info, error) {
			return p.verifySeries(args[0], *bases, cfg)
		})
		if err != nil && cmd.Context().Err() != nil {
			return err
		}
		if err != nil {
			return p.reportInvalid(*asJSON, fmt.Errorf("%s: %w", name, err))
		}
		defer p.warnOfBackup(info.Warnings)
		text := fmt.Appendf(nil, "%s is valid: %s\n%s", name, info.Summary, info.Details)
		out := backupAsJSON(args[0], info)
		if lacksEntries(&out) {
			err = fmt.Errorf("%s can be restored, but lacks entries of the log", name)
			out.HistoryError = err.Error()
		}
		return cmp.Or(p.report(*asJSON, out, text), err)
	}
	return cmd
}

// lacksEntries reports whether a backup is of the log application, whose entries are only in the history, and lacks
// batches.
func lacksEntries(b *backupJSON) bool {
	return b.Settings["state_machine"] == "log" && b.N > 0 && (b.History == nil || len(b.History.Missing) > 0)
}

// verifySeries verifies a backup and its bases.
func (p *program) verifySeries(name string, bases []string, trusted *config.Config) (*pbftbackup.Info, error) {
	info, err := p.verifyBackup(name, trusted)
	if err != nil {
		return nil, err
	}
	earlier := make([]*pbftbackup.Info, len(bases))
	for i, base := range bases {
		if earlier[i], err = p.verifyBackup(base, trusted); err != nil {
			return nil, fmt.Errorf("its base %s: %w", base, err)
		}
	}
	return info, backup.NameBase(info.CheckBases(earlier...), bases)
}

// verifyPrevious verifies the backup that an increment is to continue. If keys have changed since, only a former
// configuration file may prove it. Trusting that file is safe here: the previous backup only decides which batches the
// increment leaves out, and is checked again when the series is verified.
func (p *program) verifyPrevious(name string, current *config.Config) (*pbftbackup.Info, error) {
	info, err := p.verifyBackup(name, current)
	if _, damaged := errors.AsType[*backup.DamageError](err); err == nil || damaged || !backup.IsFile(name) {
		return info, err
	}
	files, _ := cli.FormerVersions(p.options.config)
	for _, file := range slices.Backward(files) {
		if former, err := config.Load(file); err == nil {
			if info, err := p.verifyBackup(name, former); err == nil {
				return info, nil
			}
		}
	}
	return nil, err
}

// verifyBackup verifies the backup in the named file, or on standard input.
func (p *program) verifyBackup(name string, trusted *config.Config) (*pbftbackup.Info, error) {
	in := p.stdin
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return nil, errors.Unwrap(err) // The caller adds the file's name.
		}
		defer func() { _ = f.Close() }()
		in = f
	}
	return pbftbackup.Verify(in, trusted, pbftbackup.Options{ConfigName: p.options.config})
}
