package command

import (
	"context"
	"errors"
	"fmt"
	"math"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

// printFeed prints a feed as one JSON object per line. With --follow, it goes on until it is interrupted.
// Otherwise it stops once it has passed every request that was answered before it began.
func (p *program) printFeed(ctx context.Context, c *cluster, kind feed.Kind, from feed.Cursor, f *dumpFlags) error {
	client, err := c.client(c.clientOptions())
	if err != nil {
		return err
	}
	last, err := awaitHead(ctx, client)
	if err == nil && (!f.follow || f.from == fromNow) {
		head := last
		last, err = lastAnswered(ctx, client, head)
		if kind == feed.Events && request.Lacks(err, request.RightHistory) && c.confirm(ctx) == nil {
			last = max(head, c.lastReported(ctx))
			err = nil
		}
	}
	if err != nil {
		return err
	}

	feeds := private.Of(client).Feeds()
	if f.from == fromNow {
		if from, err = feeds.Date(ctx, feed.Position{Batch: last + 1}); err != nil {
			return err
		}
	}
	from = from.Checked()

	wanted := feed.Selection{Kind: kind, Prefix: f.topic, Awaited: last}
	if f.follow {
		last = math.MaxUint64
	}
	if last < from.Start().Batch { // There is nothing to print, but that may be because the position is foreign.
		_, err := feeds.Locate(ctx, from)
		return err
	}
	var lines []byte
	for page, err := range feeds.Select(ctx, wanted, from) {
		if f.follow && ctx.Err() != nil {
			return nil // An interrupt is the usual way to stop following.
		}
		if err != nil {
			return err
		}
		if page.Gap {
			p.names.Notef(p.stderr, "batches %d to %d are missing", page.From.Batch, page.Next.Batch-1)
		}
		lines = wire.AppendFeedLines(lines[:0], kind, &page)
		if err := p.print(lines); err != nil {
			return err
		}
		if page.Next.Batch > last {
			break
		}
	}
	return nil
}

// headTimeout is how long the replicas get to say how far they have executed.
const headTimeout = 3 * clusterview.AskTimeout

// awaitHead returns the number of a batch that f+1 replicas have executed. It fails if too few replicas report their
// progress within headTimeout.
func awaitHead(ctx context.Context, client *pbftclient.Client) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, headTimeout)
	defer cancel()
	head, err := client.AwaitBatch(ctx, 0)
	if errors.Is(err, context.DeadlineExceeded) {
		return 0, fmt.Errorf("too few replicas could be followed within %s; \"pbft status\" shows which are down or halted",
			headTimeout)
	}
	return head, err
}

// lastAnswered returns a batch number that is at least that of every operation answered so far. It starts its search at
// last, which must be a batch that has been executed.
func lastAnswered(ctx context.Context, client *pbftclient.Client, last uint64) (uint64, error) {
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

// lastReported replaces lastAnswered for a key that may not read the history. It asks all voters, and returns the
// highest batch that f+1 of them have executed.
func (c *cluster) lastReported(ctx context.Context) uint64 {
	all := askAll(ctx, c, func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.GetClientInfoResponse, error) {
		return pbftv1.NewClientServiceClient(g).GetClientInfo(ctx, &pbftv1.GetClientInfoRequest{Client: c.name})
	})
	n, _ := c.voters().Reached(func(i int) (uint64, bool) { return all[i].Value.GetLastExecuted(), all[i].Err == nil })
	return n
}

// fromNow is the value of --from that skips everything that has been answered so far.
const fromNow = feed.Now

// dumpFlags are the flags of dump.
type dumpFlags struct {
	replica        int
	oneReplica     bool // oneReplica is set if --replica is given.
	from, topic    string
	follow, events bool
	json           *bool
}

// printsLines reports whether the flags ask for a feed, which has one JSON object per line.
func (f *dumpFlags) printsLines() bool {
	return f.follow || f.events || *f.json || f.from != "" || f.topic != ""
}

// feed returns the feed that the flags ask for, and the position at which to begin.
func (f *dumpFlags) feed() (feed.Kind, feed.Cursor, error) {
	kind := feed.Log
	from := feed.Cursor{Position: feed.First}
	if f.events {
		kind = feed.Events
	}
	if f.oneReplica {
		return kind, from, cli.Misused(errors.New("--replica cannot be combined with --json, --follow, --events or " +
			"--from; to get one replica's own account, use its route /v1/follow/log or /v1/follow/events"))
	}
	if f.topic != "" && !f.events {
		return kind, from, cli.Misused(errors.New("--topic only applies together with --events"))
	}
	if f.from == fromNow && !f.follow {
		return kind, from, cli.Misused(errors.New("--from now only applies together with --follow"))
	}
	if f.from == "" || f.from == fromNow {
		return kind, from, nil
	}
	from, err := feed.ParseCursor(f.from)
	if err != nil {
		return kind, from, cli.Misused(fmt.Errorf("--from: %w", err))
	}
	return kind, from, nil
}
