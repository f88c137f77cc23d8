package pbft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/pbft-go/pbft/internal/clusterview"
	"github.com/pbft-go/pbft/internal/membership"
)

const (
	// resolveTimeout bounds how long a command that needs a quorum waits for slow replicas.
	resolveTimeout = time.Minute

	// resolveGrace is how long a command waits for the other replicas once a quorum has answered.
	resolveGrace = 200 * time.Millisecond
)

type clusterCommand func(ctx context.Context, c *cluster, args []string) error

// withFile returns a command that starts from the configuration file, without contacting the cluster. It is for
// commands that rely on a pbftclient to find the current members, or that call resolve themselves.
func (p *program) withFile(run clusterCommand) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		// The original client always needs the configuration file, which holds the client's address.
		p.options.configGiven = cmd.Flags().Changed("config") || !cmd.HasParent()
		c, err := p.options.cluster()
		if err != nil {
			return err
		}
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
// that could be verified, a warning is printed to standard error, and c.unconfirmed is not nil.
func (p *program) withCluster(run clusterCommand) func(*cobra.Command, []string) error {
	return p.withFile(func(ctx context.Context, c *cluster, args []string) error {
		if err := c.resolve(ctx, askTimeout); err != nil {
			return err
		}
		p.warnUnconfirmed(c)
		return run(ctx, c, args)
	})
}

func (p *program) warnUnconfirmed(c *cluster) {
	if c.unconfirmed == nil || !c.canChange() {
		return
	}
	source := "in " + p.options.config
	if c.known.Epoch() > c.file.Epoch {
		source = fmt.Sprintf("of epoch %d", c.known.Epoch())
	}
	fmt.Fprintf(p.stderr, "%s: warning: using the members %s, which may be out of date: %s\n",
		p.names.Short, source, printable(c.unconfirmed.Error()))
}

// canChange reports whether the cluster's members can change while it runs.
func (c *cluster) canChange() bool { return c.file != nil && c.file.Signed() }

// confirm finds the cluster's current members, and fails unless a quorum confirms them. Members
// that cannot change need no confirmation.
func (c *cluster) confirm(ctx context.Context) error {
	if !c.canChange() {
		return c.resolve(ctx, askTimeout)
	}
	if err := c.resolve(ctx, resolveTimeout); err != nil {
		return err
	}
	return c.needQuorum()
}

// needQuorum returns the error for a command that cannot go on with unconfirmed members, or nil
// if they are confirmed.
func (c *cluster) needQuorum() error {
	if c.unconfirmed == nil {
		return nil
	}
	err := printableError{c.unconfirmed}
	if errors.Is(err, membership.ErrDenied) {
		return err
	}
	if c.found.Refused {
		return fmt.Errorf("%w\nthe cluster refuses this key; if it was granted just now, try again", err)
	}
	return fmt.Errorf("%w\nstart more replicas; if all of them have moved since the configuration file was written, "+
		"get a current file", err)
}

// A printableError is an error whose text may come from a replica.
type printableError struct{ error }

func (e printableError) Error() string { return printable(e.error.Error()) }
func (e printableError) Unwrap() error { return e.error }

// resolve brings c up to date with the cluster. If no quorum confirms the members, resolve does not fail, but records
// the reason in c.unconfirmed.
func (c *cluster) resolve(ctx context.Context, timeout time.Duration) error {
	return c.resolveWith(ctx, timeout, resolveGrace)
}

// resolveWith is like resolve, but waits up to grace for the remaining replicas once a quorum has answered.
func (c *cluster) resolveWith(ctx context.Context, timeout, grace time.Duration) error {
	if c.file == nil { // With --replicas alone, there is nothing more to learn.
		return nil
	}
	limited, cancel := clusterview.WithTrips(ctx, timeout, askTrips, c.pool.RoundTrip)
	defer cancel()
	var failed error
	found, err := membership.Resolver{
		Dialer: c.dialer(), Grace: grace,
		Conn: func(e membership.Endpoint) grpc.ClientConnInterface {
			if failed != nil {
				return nil
			}
			return c.conns[e.Index]
		},
		Learned: func(known *membership.Cluster) { failed = errors.Join(failed, c.adopt(known)) },
	}.Resolve(limited, c.known)
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return context.Cause(ctx)
	case failed != nil:
		return failed
	case errors.Is(err, membership.ErrConflict):
		return err
	}
	c.found, c.unconfirmed = found, err
	file := *c.file
	file.ClusterID, _ = c.known.ID()
	if c.cfg, err = c.known.Config(&file); err != nil {
		return fmt.Errorf("this program does not understand the cluster's configuration, and may need an upgrade: %w", err)
	}
	return nil
}

// canReuse reports whether the existing connection to a replica can be kept for its new endpoint. If the addresses have
// changed, only a working connection is kept, because a broken one would keep failing calls while it tried the new
// addresses.
func (c *cluster) canReuse(e membership.Endpoint) bool {
	if e.Index >= len(c.conns) || c.conns[e.Index] == nil {
		return false
	}
	old := c.known.Endpoint(e.Index)
	return old.Key == e.Key && (slices.Equal(old.Addrs, e.Addrs) || c.conns[e.Index].GetState() == connectivity.Ready)
}

// adopt replaces c.known with known, and prepares a connection to each of its replicas.
func (c *cluster) adopt(known *membership.Cluster) error {
	n := len(known.Replicas())
	addrs, conns := make([]string, n), make([]*membership.Link, n)
	for i := range n {
		e := known.Endpoint(i)
		if len(e.Addrs) == 0 {
			continue
		}
		addrs[i] = e.Addrs[0]
		if c.canReuse(e) {
			conns[i] = c.conns[i]
			conns[i].SetAddrs(e.Addrs)
			continue
		}
		var err error
		if conns[i], err = c.dialer().Dial(e); err != nil {
			return fmt.Errorf("replica %d at %s: %w", i, addrs[i], err)
		}
	}
	for i, old := range c.conns {
		if old != nil && (i >= n || conns[i] != old) {
			_ = old.Close() // Nothing is left to send.
		}
	}
	c.known, c.addrs, c.conns = known, addrs, conns
	return nil
}
