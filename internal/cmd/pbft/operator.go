package pbft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/agree"
	"github.com/pbft-go/pbft/internal/identity"
)

// ownReplica returns the index of the replica whose key this client uses, or -1. An operator may use
// that key to read the status and the metrics of that replica.
func (c *cluster) ownReplica() int {
	if c.key == nil {
		return -1
	}
	line := crypto.FormatPublicKey(identity.Public(c.key))
	if slices.Contains(c.cfg.Admins, line) {
		return -1
	}
	return slices.IndexFunc(c.cfg.Nodes, func(n config.Node) bool { return n.Key == line })
}

// withClusterOrOwn is like withCluster, but also supports a replica's own key, which usually has no grant. If the other
// replicas do not show their status to that key, the command runs with a connection to that replica only.
func (p *program) withClusterOrOwn(run clusterCommand) func(*cobra.Command, []string) error {
	return p.withFile(func(ctx context.Context, c *cluster, args []string) error {
		if err := c.resolve(ctx, askTimeout); err != nil {
			return err
		}
		own := c.ownReplica()
		if own < 0 || c.unconfirmed == nil && c.seesOthers(ctx, own) {
			p.warnUnconfirmed(c)
			return run(ctx, c, args)
		}
		for i, conn := range c.conns {
			if i != own && conn != nil {
				_ = conn.Close() // Nothing is left to send.
				c.conns[i] = nil
			}
		}
		c.file = nil // This keeps the command from resolving the members again.
		return run(ctx, c, args)
	})
}

// seesOthers reports whether f+1 replicas other than the operator's own show their status to its key.
func (c *cluster) seesOthers(ctx context.Context, own int) bool {
	allowed, err := agree.Ask(ctx, c.voters(), func(ctx context.Context, i int) (bool, error) {
		if i == own {
			return false, errors.New("it is the operator's own")
		}
		_, err := askOne(ctx, c, i, getStatus)
		return err == nil, nil
	}, func(allowed bool) bool { return allowed })
	return allowed && err == nil
}

// onlyOwn reports whether withClusterOrOwn has restricted the command to the operator's own replica.
func (c *cluster) onlyOwn() bool { return c.file == nil && c.ownReplica() >= 0 }

// ownStatus prints the status of the operator's own replica, and fails if that replica does not answer.
func (p *program) ownStatus(ctx context.Context, c *cluster, show statusView) error {
	answers := askAll(ctx, c, getStatus)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	out, err := show(answers, nil)
	if err == nil {
		err = p.print(out)
	}
	if own := c.ownReplica(); answers[own].err != nil {
		return cmp.Or(err, fmt.Errorf("replica %d, whose key this is, did not give its status", own))
	}
	return err
}
