package command

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftbackup"
	"github.com/pbft-go/pbft/internal/cli"
)

func (p *program) backupCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup FILE",
		Short: "Save the running cluster's state to a file, or verify such a file",
		Long: `backup saves the application's keys and values, and which requests of each client
have been executed. It includes every request that has been answered so far, and the
cluster keeps serving requests meanwhile. "` + p.names.Other + ` recover restore" creates a new
cluster from FILE.

The state comes from one replica, which is not trusted: it must carry the signatures
of a quorum, checked against the keys in the configuration. If it does not, another
replica is asked.

The backup also holds the history: the executed requests with their results and
events, as far as f+1 replicas attest them. That needs the right history, besides the
right backup. With --since, the backup is an increment: it has the whole state, but
only the history that the earlier backups of its series lack.

If the history cannot be copied, the state is still saved, but the exit code is 1.
Old batches that the replicas have deleted cause only a warning, except in the log
application.

An existing file is never overwritten. FILE may also be a pipe, or - for standard
output. The backup is then verified in a temporary file first, so the reader may
take its time. Unless the exit code is 0, the output may be incomplete.`,
		Example: p.names.Example("backup state.pbft"),
		Args:    cobra.MatchAll(cli.NoDetachedValue("history"), cli.Args(1, 1, "one file")),
	}
	stable := cmd.Flags().Bool("stable", false,
		"use the last stable checkpoint, which may lack the newest requests; for a cluster with too few replicas left")
	history := cmd.Flags().Bool("history", true, "include the history; --history=false saves only the state")
	since := cmd.Flags().String("since", "", "take an increment that continues the backup in `FILE`")
	asJSON := cli.JSONFlag(cmd)
	cmd.RunE = p.withFile(func(ctx context.Context, c *cluster, args []string) error {
		o := pbftbackup.Options{Stable: *stable, ConfigName: p.options.config}
		if !*history {
			o.History = pbftbackup.WithoutHistory
		}
		return p.backup(ctx, c, args[0], *since, o, *asJSON)
	})
	cmd.AddCommand(p.backupVerifyCommand())
	return cmd
}

func (p *program) backup(ctx context.Context, c *cluster, name, since string, o pbftbackup.Options, asJSON bool) error {
	switch {
	case c.file == nil:
		return cli.Misused(errors.New("a backup is verified with the keys in the configuration: name that file with -c"))
	case asJSON && isStdout(name):
		return cli.Misused(errors.New("--json needs standard output for itself: write the backup to a file"))
	case since != "" && o.History == pbftbackup.WithoutHistory:
		return cli.Misused(errors.New("--since continues a history, so it cannot be used with --history=false"))
	case since != "":
		var err error
		o.Since, err = unlessStopped(ctx, func() (*pbftbackup.Info, error) { return p.verifyPrevious(since, c.file) })
		if err != nil {
			return fmt.Errorf("cannot continue %s (leave out --since to take a full backup): %w", since, err)
		}
	}
	info, streamed, err := p.writeBackup(ctx, c, name, o)
	if err != nil && !errors.Is(err, pbftbackup.ErrIncompleteHistory) {
		return err
	}
	p.warnUnconfirmed(c)
	for _, err := range info.Failures { // The operator needs to know about a replica that lies.
		p.names.Notef(p.stderr, "%v", err)
	}

	defer p.warnOfBackup(info.Warnings)
	if streamed && !asJSON {
		fmt.Fprintln(p.stderr, info.Summary)
		return err
	}

	out := backupAsJSON(name, info)
	if err != nil {
		out.HistoryError = err.Error()
	}
	return cmp.Or(p.report(asJSON, out, fmt.Appendf(nil, "%s: %s\n", name, info.Summary)), err)
}

func (p *program) warnOfBackup(warnings []string) {
	for _, w := range warnings {
		p.names.Notef(p.stderr, "warning: %s", w)
	}
}

// backupJSON is the output of backup --json and backup verify --json.
type backupJSON struct {
	Valid     bool   `json:"valid"`
	File      string `json:"file"`
	ClusterID string `json:"cluster_id"`
	Epoch     uint64 `json:"epoch"`
	// N is the last batch in the state.
	N       uint64    `json:"n"`
	Time    time.Time `json:"time,omitzero"`
	Format  int       `json:"format"`
	Bytes   int64     `json:"bytes"`
	Signers []int     `json:"signers"`
	// Keys counts the entries.
	Keys     uint64            `json:"keys"`
	Clients  uint64            `json:"clients"`
	Admins   []string          `json:"admins"`
	Settings map[string]string `json:"settings"`
	Warnings []string          `json:"warnings"`

	// History is set if the backup includes it.
	History *pbftbackup.History `json:"history,omitempty"`
	// HistoryError says why the state was saved without all of the history. The exit code is then 1.
	HistoryError string `json:"history_error,omitempty"`
}

func backupAsJSON(name string, i *pbftbackup.Info) backupJSON {
	return backupJSON{
		Valid:     true,
		File:      name,
		ClusterID: hex.EncodeToString(i.Cluster[:]),
		Epoch:     i.Epoch,
		N:         i.N,
		Time:      i.Time,
		Format:    i.Format,
		Bytes:     i.Size,
		Signers:   i.Signers,
		Keys:      i.Keys,
		Clients:   i.Clients,
		Admins:    cli.List(i.Admins),
		Settings:  cli.Settings(i.Settings),
		Warnings:  cli.List(i.Warnings),
		History:   i.History,
	}
}
