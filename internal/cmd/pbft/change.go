package pbft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/escape"
	"github.com/pbft-go/pbft/internal/membership"
)

// A command changes the cluster in three steps. It edits a copy of the cluster's latest configuration, submits the
// copy, and waits for it to take effect. The request includes the digest of the original, so the cluster refuses it if
// somebody else has made a change in the meantime. No values are taken from the local configuration file.

const (
	changeTimeout = time.Minute      // changeTimeout bounds the wait for the epoch of a change.
	quorumTimeout = 10 * time.Second // quorumTimeout bounds the wait for replicas that are starting.
	changePause   = 100 * time.Millisecond
)

// A memberChange edits next, and returns instructions for what the administrator must do afterwards.
type memberChange func(m *members, next *config.Config, args []string) (then string, err error)

// A plan is a change that is ready to be ordered.
type plan struct {
	from *members
	next *config.Config
	then string
}

// A notYetError is an error that may go away if the command waits a little.
type notYetError struct{ error }

func (p *program) changeCommand(
	use, short, long string, args cobra.PositionalArgs, change memberChange,
) *cobra.Command {
	var write, force bool
	cmd := &cobra.Command{Use: use, Short: short, Long: long, Args: args}
	cmd.Flags().BoolVar(&write, "write", false, "update the configuration file afterwards")
	cmd.Flags().BoolVar(&force, "force", false,
		"make the change if a quorum of the voters supports it, even if others do not")
	cmd.RunE = p.withFile(func(ctx context.Context, c *cluster, args []string) error {
		if !c.canChange() {
			return errCannotChange
		}
		if err := p.checkWrite(write); err != nil {
			return err
		}
		x, err := patiently(ctx, func() (*plan, error) { return c.plan(ctx, change, args) })
		if err != nil {
			return err
		}
		r, err := p.change(ctx, c, x, force)
		_, waiting := r.Waiting()
		if waiting && write {
			p.noteNothingWritten()
		}
		if waiting && x.then != "" {
			fmt.Fprintf(p.stderr, "Once the proposal has taken effect:\n%s\n\n", x.then)
		}
		if err != nil {
			return err
		}
		return p.completeChange(ctx, c, x, r, write)
	})
	return cmd
}

// noteNothingWritten explains why --write does nothing while a change is only proposed.
func (p *program) noteNothingWritten() {
	p.names.Notef(p.stderr, "--write has not changed %s; once the proposal has taken effect, run \"%s\"",
		p.options.config, p.line("member", "list", "--write"))
}

// completeChange waits for an ordered change to take effect, and updates the configuration file if write is set.
func (p *program) completeChange(ctx context.Context, c *cluster, x *plan, r pbftclient.Result, write bool) error {
	fmt.Fprintln(p.stdout, escape.Printable(string(r.Value)))
	var epoch uint64
	if _, err := fmt.Sscanf(string(r.Value), "epoch %d", &epoch); err != nil {
		epoch = x.from.Epoch + 1
	}
	if err := c.awaitEpoch(ctx, epoch); err != nil {
		return err
	}
	now := x.next
	if latest, err := c.found.Latest(); err == nil && latest.Epoch >= epoch {
		now = latest.Config // This includes any changes that others have made since.
	}
	err := p.refreshFile(c, now, x.from.Config, write)
	if x.then != "" {
		fmt.Fprintln(p.stdout, x.then)
	}
	if err != nil {
		return fmt.Errorf("the change is in effect, but the file was not updated: %w", err)
	}
	return nil
}

// patiently calls try until it succeeds or fails permanently. It keeps retrying for a while if replicas may still be
// starting, or if an earlier change has been ordered but has not yet taken effect.
func patiently(ctx context.Context, try func() (*plan, error)) (*plan, error) {
	for began := time.Now(); ; {
		x, err := try()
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

var errPending = errors.New("an earlier change is ordered but has not taken effect; " +
	"\"pbft status\" shows which replicas hold it up")

// plan applies change to a copy of the cluster's latest configuration.
func (c *cluster) plan(ctx context.Context, change memberChange, args []string) (*plan, error) {
	m, err := c.members(ctx, resolveTimeout)
	switch {
	case err != nil:
		return nil, err
	case c.unconfirmed != nil:
		return nil, c.needQuorum()
	case m.Pending && m.Config.AdminQuorum > 1 && c.found.InForce(m.Digest):
		// The pending change is only a rejoin. A faulty replica can request one rejoin after another, so a proposal must not
		// wait for them.
	case m.Pending:
		return nil, errPending
	}
	next := *m.Config
	next.Nodes, next.Admins = slices.Clone(next.Nodes), slices.Clone(next.Admins)
	then, err := change(m, &next, args)
	return &plan{m, &next, then}, err
}

// change submits a plan. It returns an error unless the cluster has accepted the change. A change that has only become
// a proposal also counts as an error.
func (p *program) change(ctx context.Context, c *cluster, x *plan, force bool) (r pbftclient.Result, err error) {
	asked := x.next.RulesVersion
	settings, err := membership.Settings(x.next)
	if err != nil {
		return r, cli.Misused(err)
	}
	if slices.Equal(x.next.Shared(), x.from.Config.Shared()) {
		return r, errors.New("nothing would change")
	}
	if x.next.RulesVersion > asked {
		p.names.Notef(p.stderr, "this change needs newer rules, so it also raises rules_version to %d", x.next.RulesVersion)
	}
	if err := x.from.checkSupport(x.next, force); err != nil {
		return r, err
	}
	p.warnUnknownHosts(ctx, x)
	client, err := c.adminClient()
	if err != nil {
		return r, err
	}
	ctx, cancel := c.withTimeout(ctx, changeTimeout)
	defer cancel()
	r, err = client.Reconfigure(ctx, pbftclient.Change{From: x.from.Digest, Settings: settings})
	return r, p.checkResult(r, err)
}

// awaitEpoch waits until a quorum has entered the given epoch or a later one.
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
	return fmt.Errorf("the change is ordered, but has not taken effect within %v; "+
		"\"pbft status\" shows which replicas hold it up", changeTimeout)
}

// hasEntered reports whether the last call to resolve found the cluster in the given epoch or a later one.
func (c *cluster) hasEntered(epoch uint64) bool {
	entered := 0
	for _, i := range c.known.Anchor().Voters {
		if c.found.Responses[i].GetPresent().GetEpoch() >= epoch {
			entered++
		}
	}
	// If the replicas run a release that keeps no proofs, too few of them may remain to confirm the epoch once one has
	// left. But a quorum confirmed these members a moment ago, so any f+1 of them still include a correct one.
	if c.unconfirmed != nil && len(c.known.Chain()) == 0 {
		return entered >= c.voters().Witnesses()
	}
	return entered >= c.known.Anchor().Quorum
}

// keepsProofs reports whether a replica runs a release that keeps the chain of proofs. Such a replica stays available
// while it changes its key.
func keepsProofs(s *pbftv1.GetStatusResponse) bool { return s.GetMaxRulesVersion() > 0 }
