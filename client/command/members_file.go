package command

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
)

// withShared returns a configuration that combines the local settings in file with the cluster's id, epoch and shared
// values.
func withShared(file, shared *config.Config) (*config.Config, error) {
	local := *file
	local.ClusterID = shared.ClusterID
	next, err := local.WithShared(config.EncodeValues(shared.Shared()))
	if err != nil {
		return nil, err
	}
	next.Epoch = shared.Epoch
	next.Joining = shared.Joining
	return next, nil
}

// fileForNewHost returns a configuration file with which a new host can join. The file lists the addresses that the
// cluster has recorded, rather than the caller's own.
func (c *cluster) fileForNewHost(ctx context.Context, shared *config.Config) ([]byte, error) {
	next, err := withShared(c.file, shared)
	if err != nil {
		return nil, err
	}
	if err := c.checkAddresses(ctx, next); err != nil {
		return nil, err
	}
	next.ClusterState = config.Existing
	next.Sealed = nil

	// A cluster that was created for one machine has the full path of the data beside its file. No other host has that.
	beside, err := filepath.Abs(filepath.Join(filepath.Dir(c.file.File), "data"))
	if err == nil && next.DataDir == beside {
		next.DataDir = "data"
	}
	return next.YAML()
}

// updatedFile returns the configuration that the caller's own file should contain. Unlike the file for a new host, it
// keeps the caller's own addresses. before is the cluster's configuration before the caller's change.
func (c *cluster) updatedFile(shared, before *config.Config) (*config.Config, error) {
	next, err := withShared(c.file, shared)
	if err != nil {
		return nil, err
	}
	for i, own := range c.file.Nodes[:min(len(c.file.Nodes), len(next.Nodes))] {
		n := &next.Nodes[i]
		wasShared := i < len(before.Nodes) && samePlace(before.Nodes[i], own)
		// If the replica has moved, the caller's own address, such as a tunnel, still leads to the old host.
		moved := i < len(before.Nodes) && before.Nodes[i].Addr() != n.Addr()
		if !n.Removed && !wasShared && !moved && c.hasOwnAddress(i) {
			n.Host = own.Host
			n.Port = own.Port
			n.PeerPort = own.PeerPort
		}
	}
	// The votes listed under sealed are valid only for the epoch and the keys that they were made for.
	if next.Epoch != c.file.Epoch || (len(next.Sealed) > 0 && !sameReplicaKeys(next, c.file)) {
		next.ClusterState = config.Existing
		next.Sealed = nil
	}
	return next, nil
}

// checkWrite refuses --write in combination with --replicas, because the command could then not distinguish the
// caller's own addresses from outdated ones.
func (p *program) checkWrite(write bool) error {
	if write && p.options.replicas != nil {
		return cli.Misused(errors.New("--wait and --write cannot be combined with --replicas: " +
			"put those addresses into the file instead"))
	}
	return nil
}

// refreshFile updates the configuration file if write is set. Otherwise it only prints a note if the file is out of
// date.
func (p *program) refreshFile(ctx context.Context, c *cluster, shared, before *config.Config, write bool) error {
	next, err := c.updatedFile(shared, before)
	if err != nil {
		return err
	}
	if write {
		return p.updateFile(ctx, c, next)
	}

	outdated, err := outdatedKeys(c.file, next)
	if err != nil {
		return err
	}
	if len(outdated) > 0 {
		fmt.Fprintf(p.stderr, "%s: %s is out of date (%s); \"%s\" updates it\n",
			p.names.Short, p.options.config, strings.Join(outdated, ", "), p.line("member", "list", "--write"))
	}
	return nil
}

// updateFile makes the caller's configuration file agree with next, and says what it has changed.
func (p *program) updateFile(ctx context.Context, c *cluster, next *config.Config) error {
	if err := c.checkAddresses(ctx, next); err != nil {
		return err
	}
	outdated, err := outdatedKeys(c.file, next)
	if err != nil {
		return err
	}

	name := p.options.config
	if len(outdated) == 0 {
		fmt.Fprintf(p.stderr, "%s: %s is up to date\n", p.names.Short, name)
		return nil
	}

	if err := p.keepFormerFile(c.file, next); err != nil {
		return err
	}
	if err := p.writeFile(name, outdated, next); err != nil {
		return err
	}
	fmt.Fprintf(p.stderr, "%s: updated %s in %s\n", p.names.Short, strings.Join(outdated, ", "), name)
	return nil
}

// outdatedKeys returns the keys of a configuration file that have other values in next.
func outdatedKeys(file, next *config.Config) ([]string, error) {
	changed, err := cli.ChangedKeys(file, next)
	if err != nil {
		return nil, err
	}

	// Joining is not a key of its own. The file records it among the nodes.
	if len(changed) == 0 && !slices.Equal(file.Joining, next.Joining) {
		return []string{"nodes"}, nil
	}
	return changed, nil
}

// writeFile changes some keys of a configuration file to their values in next.
func (p *program) writeFile(name string, changed []string, next *config.Config) error {
	if _, ignored, _ := config.LoadForClient(name); len(ignored) > 0 {
		return fmt.Errorf("%s was not updated, because that would drop keys that this release does not know (%s): "+
			"correct them, or use a newer release", name, strings.Join(ignored, ", "))
	}

	if next.Durability == config.Disk && next.ClusterState != config.Existing { // The cluster has evidently run.
		next.ClusterState = config.Existing
		changed = append(slices.Clip(changed), "cluster_state")
	}
	return cli.WriteConfig(name, changed, next, func(w string) { p.names.Notef(p.stderr, "warning: %s", w) })
}
