package command

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/internal/cluster/membership"
)

type clusterCommand func(ctx context.Context, c *cluster, args []string) error

// withFile returns a command that starts from the configuration file, without contacting the cluster. It is for
// commands that rely on a pbftclient to find the current members, or that call Resolve themselves.
func (p *program) withFile(run clusterCommand) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		// The original client always needs the configuration file, which holds the client's address.
		p.options.configGiven = cmd.Flags().Changed("config") || !cmd.HasParent()
		c, err := p.options.cluster()
		if err != nil {
			return err
		}
		c = p.followKey(cmd, c)
		defer p.warnOfDissent(c)
		defer c.close()
		c.timeoutGiven = timeoutGiven(cmd)
		c.preferOwnID()
		return run(cmd.Context(), c, args)
	}
}

// withQuorum returns a command that fails unless a quorum confirms the cluster's current members.
func (p *program) withQuorum(run clusterCommand) func(*cobra.Command, []string) error {
	return p.withFile(func(ctx context.Context, c *cluster, args []string) error {
		if err := c.confirm(ctx); err != nil {
			return err
		}
		return run(ctx, c, args)
	})
}

// withCluster returns a command that also works without a quorum. In that case the command runs with the latest members
// that could be verified, a warning is printed to standard error, and c.Unconfirmed is not nil.
//
// An outdated file stops any command but a proxy, which must listen in order to tell its callers and probes why.
func (p *program) withCluster(run clusterCommand) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return p.withFile(func(ctx context.Context, c *cluster, args []string) error {
			err := c.Resolve(ctx, clusterview.AskTimeout)
			if err != nil && (cmd.Name() != "serve" || !c.outdated()) {
				return err
			}
			if c.Unconfirmed != nil { // The command itself says why each replica fails, if that matters to it.
				headline, _, _ := strings.Cut(c.Unconfirmed.Error(), "; ")
				if c.denied() {
					headline = membership.ErrDenied.Error()
				}
				p.warnOfMembers(c, headline)
			}
			return run(ctx, c, args)
		})(cmd, args)
	}
}

// outdated reports whether the configuration file has turned out to belong to another cluster or epoch.
func (c *cluster) outdated() bool { return errors.Is(c.Unconfirmed, membership.ErrOutdated) }

// denied reports whether a quorum has refused this client's key.
func (c *cluster) denied() bool { return errors.Is(c.Unconfirmed, membership.ErrDenied) }

func (p *program) warnUnconfirmed(c *cluster) {
	if c.Unconfirmed != nil {
		p.warnOfMembers(c, c.Unconfirmed.Error())
	}
}

func (p *program) warnOfMembers(c *cluster, why string) {
	if !c.CanChange() || c.outdated() {
		return
	}
	source := "in " + p.options.config
	if c.Known.Epoch() > c.file.Epoch {
		source = fmt.Sprintf("of epoch %d", c.Known.Epoch())
	}
	fmt.Fprintf(p.stderr, "%s: warning: using the members %s, which may be out of date: %s\n",
		p.names.Short, source, printable(why))
}

// confirm finds the cluster's current members, and fails unless a quorum confirms them.
func (c *cluster) confirm(ctx context.Context) error { return c.Confirm(ctx) }

// resolved brings the fields that are derived from the view up to date.
func (c *cluster) resolved() (err error) {
	c.addrs = c.Addrs
	c.cfg, err = c.Config(c.file)
	return err
}
