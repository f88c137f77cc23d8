package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

// This file holds the operator's part in a change of key. It runs on the replica's host, and needs no other key than
// the replica's own.

func (p *program) memberRekeyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rekey",
		Short: "Create a replica's next key on its host, and see the change through",
		Long: `rekey runs on a replica's host, and needs no administrator's key. It creates the
replica's next key, checks that the running replica can read it, and prints the public
half for an administrator to propose. It then waits until the change has taken effect,
renames the new key file over the old one, and updates the configuration file and
cluster.crt. If it is interrupted, run it again: it continues with the same key.

It uses the replica's key file beside the configuration file, or the one in --key. If
that is in memory or in a read-only directory, rekey neither creates nor renames a key,
but says what your secret manager has to provide (docs/keys.md).`,
		Args: cli.Args(0, 0, "no arguments"),
		PreRunE: func(*cobra.Command, []string) error {
			p.options.key = cmp.Or(p.options.key, p.options.hostKey())
			if p.options.key == "" {
				return cli.Misused(fmt.Errorf("found no key file of a single replica beside %s: "+
					"run this on the replica's host, and name its key file with --key", p.options.config))
			}
			return p.checkWrite(true)
		},
	}
	o := defineChange(cmd)
	cmd.RunE = p.withQuorum(func(ctx context.Context, c *cluster, _ []string) error { return p.rekey(ctx, c, o) })
	return cmd
}

func (p *program) rekey(ctx context.Context, c *cluster, o *changeOptions) error {
	file := p.options.key
	i := c.ownReplica()
	if i < 0 || filepath.Ext(file) == keys.Next {
		return cli.Misused(fmt.Errorf("--key must name the file with a replica's key, such as replica.pem, got %s", file))
	}

	out := cli.KeyJSON{File: file + keys.Next}
	if *o.dryRun {
		return p.report(*o.json, out, fmt.Appendf(nil, "dry run: replica %d would switch to a key in %s\n", i, out.File))
	}

	if !isFile(out.File) {
		if err := p.makeNextKey(file); err != nil {
			return err
		}
		out.Created = true
	}

	next, err := p.options.withNextKey()
	if err != nil {
		return err
	}
	defer next.close()

	out.Key = next.publicKey()
	if out.Key != c.publicKey() {
		if err := c.checkNextKey(ctx, out.File, out.Key); err != nil {
			return err
		}
		p.names.Notef(p.stderr, "waiting for the change; ask an administrator to propose it with "+
			"\"%s member key %d %s --wait\"", p.names.Self, i, out.Key)
	}
	if err := p.report(*o.json, out, []byte(out.Key+"\n")); err != nil {
		return err
	}

	if err := awaitKey(ctx, c, next, i); err != nil {
		return err
	}

	if err := p.replaceKey(file, i); err != nil {
		return err
	}

	if err := next.reload(&p.options); err != nil {
		return err
	}
	latest, err := next.Found.Latest()
	if err != nil {
		return err
	}
	defer p.noteWhoNeedsFiles()
	return p.renewFiles(ctx, next, latest.Config, latest.Config, &changeOptions{wait: true})
}

// makeNextKey creates the successor of the key in file, unless that is a secret manager's job.
func (p *program) makeNextKey(file string) error {
	if keys.IsManaged(file, p.options.config) {
		return fmt.Errorf("%s is in memory or read-only, so its successor must come from your secret manager: create it "+
			"with \"dir=$(mktemp -d -p /dev/shm) && %s key $dir/next.pem\", have the manager provide it as %s, and "+
			"run this command again (docs/keys.md)", file, p.names.Other, file+keys.Next)
	}

	_, err := cli.MakeReplicaKey(file + keys.Next)
	return err
}

// replaceKey moves the next key of replica i into file, or asks the operator to have a secret manager do so.
func (p *program) replaceKey(file string, i int) error {
	if keys.IsManaged(file, p.options.config) {
		p.names.Notef(p.stderr, "replica %d now uses its new key; have your secret manager provide it as %s instead of %s, "+
			"and destroy all its versions of the old one", i, file, file+keys.Next)
		return nil
	}

	// An administrator's --wait in the same directory may have been quicker.
	if err := os.Rename(file+keys.Next, file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	p.names.Notef(p.stderr, "replica %d now uses its new key, which is in %s; replace your encrypted backup of it",
		i, file)
	return nil
}

// checkNextKey fails if the operator's replica is running, but has not found the key in file.
func (c *cluster) checkNextKey(ctx context.Context, file, key string) error {
	i := c.ownReplica()
	if s, err := clusterview.AskOne(ctx, &c.View, i, clusterview.GetStatus); err == nil && s.GetNextKey() != key {
		return fmt.Errorf("replica %d cannot use %s, so a change of key would stop it: %s", i, file,
			cmp.Or(printable(s.GetNextKeyError()), "it reads its keys from other files; name its key file with --key"))
	}
	return nil
}

// awaitKey waits until a quorum confirms that replica i has the key of next. It outlasts outages. The replicas would
// refuse that key until then, so it asks with the key of old for as long as that works.
func awaitKey(ctx context.Context, old, next *cluster, i int) error {
	for began := time.Now(); pause(ctx, began); {
		if old.publicKey() != next.publicKey() && old.confirmedReplica(ctx) == i {
			continue
		}
		if next.confirmedReplica(ctx) == i {
			return nil
		}
		// While the replicas switch, f+1 of them may refuse each key, but a quorum cannot refuse both.
		if next.outdated() || (old.denied() && next.denied()) {
			return fmt.Errorf("replica %d has neither of this host's keys any more: %w", i, next.NeedQuorum())
		}
	}
	return fmt.Errorf("%w; run this command again to continue", context.Cause(ctx))
}

// confirmedReplica is like ownReplica, but asks the cluster, and returns -1 unless a quorum confirms the answer.
func (c *cluster) confirmedReplica(ctx context.Context) int {
	if c.Resolve(ctx, clusterview.AskTimeout) != nil || c.Unconfirmed != nil {
		return -1
	}
	return c.ownReplica()
}

// withNextKey returns the cluster as the holder of the next key sees it.
func (o *options) withNextKey() (*cluster, error) {
	next := *o
	next.key = o.key + keys.Next
	next.warn = nil
	return next.cluster()
}

// followKey returns c, unless its key is that of a replica which has switched to its next key. In that case it closes
// c, and returns a cluster with the next key.
func (p *program) followKey(cmd *cobra.Command, c *cluster) *cluster {
	ctx := cmd.Context()
	file := p.options.key
	if (c.ownReplica() < 0 && c.name != keys.ReplicaName) || !isFile(file+keys.Next) || c.confirmedReplica(ctx) >= 0 {
		return c
	}
	next, err := p.options.withNextKey()
	if err != nil {
		return c
	}
	if next.confirmedReplica(ctx) < 0 {
		next.close()
		return c
	}
	c.close()
	if cmd.Name() != "rekey" {
		p.names.Notef(p.stderr, "replica %d has switched to the key in %s; \"%s\" completes the change",
			next.ownReplica(), file+keys.Next, p.line("member", "rekey"))
	}
	return next
}

// hostKey returns the only replica's key file beside the configuration file, or "" if there are none or several.
func (o *options) hostKey() (found string) {
	names := []string{keys.FounderKey}
	for i := range config.MaxNodes {
		names = append(names, keys.ReplicaKey(i))
	}
	for _, name := range names {
		switch file := filepath.Join(filepath.Dir(o.config), name); {
		case !isFile(file):
		case found != "":
			return ""
		default:
			found = file
		}
	}
	return found
}

// defaultToHostKey selects the replica's key on a host that has no administrator's key, if clients need one.
func (o *options) defaultToHostKey() {
	if o.key != "" || o.replicas != nil || isFile(keys.AdminFile(filepath.Dir(o.config))) || !isFile(o.config) {
		return
	}
	if cfg, _, err := config.LoadForClient(o.config); err == nil && cfg.Signed() {
		o.key = o.hostKey()
	}
}

func isFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}
