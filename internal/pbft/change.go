package pbft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/membership"
	"github.com/pbft-go/pbft/internal/request"
)

// A command changes the cluster in three steps. It edits a copy of the cluster's latest
// configuration, has the copy ordered, and waits until it holds. The request names the digest of
// the original, so the cluster refuses it if somebody else has made a change in between. The
// configuration file contributes nothing.

const (
	changeTimeout = time.Minute      // changeTimeout bounds the wait for the epoch of a change.
	quorumTimeout = 10 * time.Second // quorumTimeout bounds the wait for replicas that are starting.
	changePause   = 100 * time.Millisecond
)

// A memberChange edits next, and returns what the administrator must do afterwards.
type memberChange func(m *members, next *config.Config, args []string) (then string, err error)

// A plan is a change that is ready to be ordered.
type plan struct {
	from *members
	next *config.Config
	then string
}

// A notYetError is an error that may go away if the command waits a little.
type notYetError struct{ error }

func (p *program) changeCommand(use, short, long string, args cobra.PositionalArgs, change memberChange) *cobra.Command {
	var write, force bool
	cmd := &cobra.Command{Use: use, Short: short, Long: long, Args: args}
	cmd.Flags().BoolVar(&write, "write", false, "update the configuration file afterwards")
	cmd.Flags().BoolVar(&force, "force", false, "make the change if a quorum of the voters supports it, even if others do not")
	cmd.RunE = p.withFile(func(ctx context.Context, c *cluster, args []string) error {
		if !c.canChange() {
			return errCannotChange
		}
		if err := p.checkWrite(write); err != nil {
			return err
		}
		x, err := c.plan(ctx, change, args)
		if err != nil {
			return err
		}
		if err := p.change(ctx, c, x, force); err != nil {
			return err
		}
		now := x.next
		if latest, err := c.found.Latest(); err == nil && latest.Epoch > x.from.Epoch {
			now = latest.Config // it includes what others have changed since
		}
		err = p.refreshFile(c, now, x.from.Config, write)
		if x.then != "" {
			fmt.Fprintln(p.stdout, x.then)
		}
		if err != nil {
			return fmt.Errorf("the change is in effect, but the file was not updated: %w", err)
		}
		return nil
	})
	return cmd
}

// plan makes the next configuration. It gives replicas that are starting some time, and lets a
// change that is already ordered take effect first.
func (c *cluster) plan(ctx context.Context, change memberChange, args []string) (*plan, error) {
	for began := time.Now(); ; {
		x, err := c.planOnce(ctx, change, args)
		var patience time.Duration
		switch {
		case errors.Is(err, errPending):
			patience = changeTimeout
		case errors.As(err, &notYetError{}), errors.Is(err, membership.ErrUnconfirmed):
			patience = quorumTimeout
		}
		if time.Since(began) >= patience {
			return x, err
		}
		select {
		case <-time.After(changePause):
		case <-ctx.Done():
			return nil, fmt.Errorf("%w; nothing was changed", context.Cause(ctx))
		}
	}
}

var errPending = errors.New("an earlier change is ordered but has not taken effect; \"pbft status\" shows which replicas hold it up")

func (c *cluster) planOnce(ctx context.Context, change memberChange, args []string) (*plan, error) {
	m, err := c.members(ctx, resolveTimeout)
	switch {
	case err != nil:
		return nil, err
	case c.unconfirmed != nil:
		return nil, c.needQuorum()
	case m.Pending:
		return nil, errPending
	}
	next := *m.Config
	next.Nodes, next.Admins = slices.Clone(next.Nodes), slices.Clone(next.Admins)
	then, err := change(m, &next, args)
	return &plan{m, &next, then}, err
}

// change orders a plan, and waits until it holds.
func (p *program) change(ctx context.Context, c *cluster, x *plan, force bool) error {
	asked := x.next.RulesVersion
	settings, err := membership.Settings(x.next)
	if err != nil {
		return cli.Misused(err)
	}
	if slices.Equal(x.next.Shared(), x.from.Config.Shared()) {
		return errors.New("nothing would change")
	}
	if x.next.RulesVersion > asked {
		fmt.Fprintf(p.stderr, "%s: this change needs newer rules, so it also raises rules_version to %d\n", p.names.Short, x.next.RulesVersion)
	}
	if err := x.from.checkSupport(x.next, force); err != nil {
		return err
	}
	p.warnUnknownHosts(ctx, x)
	o := c.clientOptions()
	o.ClientID = request.AdminClient
	client, err := c.client(o)
	if err != nil {
		return err
	}
	ordering, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	r, err := client.Reconfigure(ordering, request.Change{From: x.from.Digest, Settings: settings})
	if err != nil {
		return p.whatToDo(err, request.AdminClient, r.Number)
	}
	if why, failed := strings.CutPrefix(string(r.Value), kvError); failed {
		return coded{errors.New(why), exitApplication}
	}
	fmt.Fprintf(p.stdout, "%s\n", r.Value)
	var epoch uint64
	if _, err := fmt.Sscanf(string(r.Value), "epoch %d", &epoch); err != nil {
		epoch = x.from.Epoch + 1
	}
	return c.awaitEpoch(ctx, epoch)
}

// awaitEpoch waits until a quorum has entered an epoch, or a later one.
func (c *cluster) awaitEpoch(ctx context.Context, epoch uint64) error {
	for deadline := time.Now().Add(changeTimeout); time.Now().Before(deadline); {
		err := c.resolve(ctx, askTimeout)
		if err == nil && c.hasEntered(epoch) {
			return nil
		}
		if err != nil && ctx.Err() == nil {
			return err
		}
		select {
		case <-time.After(changePause):
		case <-ctx.Done():
			return fmt.Errorf("%w; the change is ordered, and takes effect nevertheless", context.Cause(ctx))
		}
	}
	return fmt.Errorf("the change is ordered, but has not taken effect within %v; \"pbft status\" shows which replicas hold it up", changeTimeout)
}

// hasEntered reports whether the last resolution shows the cluster in an epoch, or a later one.
func (c *cluster) hasEntered(epoch uint64) bool {
	entered := 0
	for _, i := range c.known.Anchor().Voters {
		if c.found.Responses[i].GetPresent().GetEpoch() >= epoch {
			entered++
		}
	}
	// Replicas that keep no proofs may be too few to vouch for the epoch once one of them has left.
	// A quorum has confirmed them a moment ago, though, so one of any f+1 is still correct.
	if c.unconfirmed != nil && len(c.known.Chain()) == 0 {
		return entered >= c.voters().Witnesses()
	}
	return entered >= c.known.Anchor().Quorum
}

// keepsProofs reports whether a replica's release stays available while it changes its key.
func keepsProofs(s *pbftv1.GetStatusResponse) bool { return s.GetMaxRulesVersion() > 0 }
