package pbft

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/clusterview"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/feed"
	"github.com/pbft-go/pbft/wire"
)

// printFeed prints a feed as one JSON object per line. If follow is set, it goes on until it is interrupted.
// Otherwise it stops once it has passed every request that was answered before it began.
func (p *program) printFeed(ctx context.Context, c *cluster, kind feed.Kind, from feed.Position, follow bool) error {
	client, err := c.client(c.clientOptions())
	if err != nil {
		return err
	}
	last, err := lastAnswered(ctx, client, !follow)
	if err != nil || last < from.Start().Batch {
		return err
	}
	var lines []byte
	for page, err := range feed.HubOf(client).Pages(ctx, kind, from) {
		if follow && ctx.Err() != nil {
			return nil // An interrupt is the usual way to stop following.
		}
		if err != nil {
			return err
		}
		if page.Gap {
			p.names.Notef(p.stderr, "batches %d to %d are missing", page.From.Batch, page.Next.Batch-1)
		}
		lines = wire.AppendFeedLines(lines[:0], kind, &page)
		if _, err := p.stdout.Write(lines); err != nil {
			return fmt.Errorf("standard output: %w", err)
		}
		if page.Next.Batch > last {
			break
		}
	}
	return nil
}

// headTimeout is how long the replicas get to say how far they have executed.
const headTimeout = 3 * clusterview.AskTimeout

// lastAnswered returns a batch that is at or after every operation that has been answered so far, or the highest
// possible batch if ends is false. In either case it fails unless f+1 replicas can be followed.
func lastAnswered(ctx context.Context, client *pbftclient.Client, ends bool) (uint64, error) {
	first, cancel := context.WithTimeout(ctx, headTimeout)
	defer cancel()
	last, err := client.AwaitBatch(first, 0)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return 0, fmt.Errorf("too few replicas answered within %s; \"pbft status\" shows which are up",
			headTimeout)
	case err != nil:
		return 0, err
	case !ends:
		return math.MaxUint64, nil
	}
	// The head may lag behind an answer, but the end of the history is confirmed by a quorum.
	for x, err := range client.History(ctx, max(last, 1)) {
		if gap, isGap := errors.AsType[*pbftclient.GapError](err); isGap {
			x.N = gap.Last
		} else if err != nil {
			return 0, err
		}
		last = max(last, x.N)
	}
	return last, nil
}

// dumpFlags are the flags of dump.
type dumpFlags struct {
	replica        int
	oneReplica     bool // oneReplica is set if --replica is given.
	from           string
	follow, events bool
	json           *bool
}

// printsLines reports whether the flags ask for a feed, which has one JSON object per line.
func (f *dumpFlags) printsLines() bool { return f.follow || f.events || *f.json || f.from != "" }

// feed returns the feed that the flags ask for, and the position at which to begin.
func (f *dumpFlags) feed() (feed.Kind, feed.Position, error) {
	kind, from := feed.Log, feed.First
	if f.events {
		kind = feed.Events
	}
	if f.oneReplica {
		return kind, from, cli.Misused(errors.New("--replica cannot be combined with --json, --follow, --events or " +
			"--from; to get one replica's own account, use its route /v1/follow/log or /v1/follow/events"))
	}
	if f.from == "" {
		return kind, from, nil
	}
	from, err := feed.ParsePosition(f.from)
	if err != nil {
		return kind, from, cli.Misused(fmt.Errorf("--from: %w", err))
	}
	return kind, from, nil
}
