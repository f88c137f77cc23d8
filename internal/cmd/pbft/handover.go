package pbft

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cmd/cli"
)

const (
	// handoverTimeout is how long handover waits by default. It covers several primaries in a row that are down.
	handoverTimeout = 30 * time.Second
	// handoverPoll is the interval at which the replicas are asked whether the new view has begun.
	handoverPoll = 100 * time.Millisecond
)

func (p *program) handoverCommand() *cobra.Command {
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "handover",
		Short: "Ask the primary to pass the lead to the next replica",
		Long: `handover asks the primary to give up its view, waits until the next one has begun,
and prints the new primary. Requests wait for a few message delays meanwhile, and
none is lost. Use it before work on the primary's host, or to move the lead nearer
to the clients.

The lead passes in the order of the indexes, even to a replica that is down.
Requests then wait for view_change_timeout (2 s by default) before the one after it
takes over, so check the status command first.

It needs a key listed under admins, or with --key the primary's own. Each replica
obeys administrators once in 15 seconds times the number of replicas, which is
enough to move the lead to any replica at once. Its own key has no limit.

Exit codes: 0 another view has begun, 1 the primary cannot be reached or cannot hand
over, 3 it refuses this key or was asked too recently, 4 no new view began in time.`,
		Args: cli.Args(0, 0, "no argument"),
		PreRunE: func(*cobra.Command, []string) error {
			if timeout <= 0 {
				return cli.Misused(fmt.Errorf("--timeout must be positive, got %v", timeout))
			}
			return nil
		},
		RunE: p.withFile(func(ctx context.Context, c *cluster, _ []string) error {
			if err := c.resolve(ctx, askTimeout); err != nil {
				return err
			}
			old, agreed, err := c.findPrimary(ctx)
			if err != nil {
				return err
			}
			if agreed { // With a replica's own key, the command relies on that replica alone.
				p.warnUnconfirmed(c)
			}
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			next, err := c.handOver(ctx, old)
			if err == nil && agreed {
				next, err = c.awaitViewAfter(ctx, old) // The old primary may have lied.
			}
			if err != nil {
				return err
			}
			return p.print(fmt.Appendf(nil, "replica %d is the primary of view %d\n", next.primary, next.view))
		}),
	}
	cmd.Flags().DurationVar(&timeout, "timeout", handoverTimeout, "how long to wait for the new view")
	return cmd
}

// lead is a view and its primary.
type lead struct {
	view    uint64
	primary uint32
}

func getPrimary(ctx context.Context, g grpc.ClientConnInterface) (lead, error) {
	r, err := pbftv1.NewHandoverServiceClient(g).GetPrimary(ctx, &pbftv1.GetPrimaryRequest{})
	if status.Code(err) == codes.Unimplemented {
		err = errNoHandover
	}
	return lead{r.GetView(), r.GetPrimary()}, err
}

var errNoHandover = errors.New("it runs a release without this command: restart it instead, which also hands over")

// agreedLead returns the view and primary that f+1 replicas report.
func (c *cluster) agreedLead(ctx context.Context) (lead, error) {
	return askAgreedOn(ctx, c, getPrimary, func(l lead) lead { return l })
}

// findPrimary returns the current view and its primary, and reports whether f+1 replicas agree on them. A replica's own
// key is accepted only by that replica, so with such a key its answer alone is enough.
func (c *cluster) findPrimary(ctx context.Context) (_ lead, agreed bool, _ error) {
	found, err := c.agreedLead(ctx)
	if err == nil || ctx.Err() != nil {
		return found, true, err
	}
	var denied error
	var outdated atomic.Int32
	answers := askAll(ctx, c, func(ctx context.Context, g grpc.ClientConnInterface) (lead, error) {
		l, err := getPrimary(ctx, g)
		if errors.Is(err, errNoHandover) {
			outdated.Add(1)
		}
		return l, err
	})
	for _, a := range answers {
		if errors.As(a.err, &deniedError{}) {
			denied = a.err
		}
	}
	if n := int(outdated.Load()); denied == nil && n >= c.voters().Witnesses() {
		return found, false, fmt.Errorf("%d replicas run a release without this command: "+
			"upgrade them, or restart the primary, which also hands over", n)
	}
	if denied == nil {
		return found, false, fmt.Errorf("cannot tell which replica is the primary: %w", err)
	}
	for i, a := range answers {
		switch {
		case a.err != nil:
		case a.value.primary == uint32(i):
			return a.value, false, nil
		default:
			denied = fmt.Errorf("only replica %d accepts it, and the primary is replica %d", i, a.value.primary)
		}
	}
	err = fmt.Errorf("handover needs an administrator's key or the primary's own: %w", denied)
	return found, false, coded{err, exitRefused}
}

// handOver asks the primary to give up its view, and returns the new view and primary that it reports.
func (c *cluster) handOver(ctx context.Context, old lead) (lead, error) {
	if int(old.primary) >= c.n() || c.conns[old.primary] == nil {
		return lead{}, fmt.Errorf("the primary is replica %d, which is not among the known members: try again", old.primary)
	}
	r, err := pbftv1.NewHandoverServiceClient(c.conns[old.primary]).HandOver(ctx, &pbftv1.HandOverRequest{View: old.view})
	code, why := exitFailed, ""
	switch status.Code(err) {
	case codes.OK:
		return lead{r.GetView(), r.GetPrimary()}, nil
	case codes.DeadlineExceeded:
		return lead{}, errNoNewView(old)
	case codes.Unimplemented:
		why = errNoHandover.Error()
	case codes.Unauthenticated, codes.PermissionDenied, codes.ResourceExhausted:
		code, why = exitRefused, short(err)
	case codes.Unavailable:
		why = short(err) + "; if it is down, the others replace it as soon as a request waits"
	default:
		why = short(err)
	}
	return lead{}, coded{fmt.Errorf("replica %d, the primary, does not hand over: %s", old.primary, printable(why)), code}
}

// awaitViewAfter waits until f+1 replicas report a later view.
func (c *cluster) awaitViewAfter(ctx context.Context, old lead) (lead, error) {
	for {
		next, err := c.agreedLead(ctx)
		if err == nil && next.view > old.view {
			return next, nil
		}
		select {
		case <-time.After(handoverPoll):
		case <-ctx.Done():
			return lead{}, errNoNewView(old)
		}
	}
}

func errNoNewView(old lead) error {
	return coded{fmt.Errorf("replica %d was asked to give up view %d, but no later view began in time: "+
		"the status command shows where the replicas stand", old.primary, old.view), exitUnknown}
}
