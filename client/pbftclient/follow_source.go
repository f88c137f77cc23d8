package pbftclient

import (
	"context"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/wire"
)

// pageSlack is what a page may hold besides one operation of the maximum size: its other entries, and a large result.
const pageSlack = 6 << 20

// feedSource connects a feed.Hub to the client's replicas.
type feedSource struct{ c *Client }

// Members implements feed.Source.
func (s feedSource) Members(ctx context.Context) (feed.Members, error) {
	c := s.c
	if err := c.awaitLimits(ctx); err != nil {
		return feed.Members{}, err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.checkRefusal(ctx); err != nil {
		return feed.Members{}, err
	}
	if c.outdated {
		return feed.Members{}, markedError{error: invalid("%v", errOtherMembers), mark: ErrOutdatedConfig}
	}

	reconnected, _ := c.voters.Reached(func(i int) (uint64, bool) { return uint64(c.conns[i].reopenedAt), true })
	return feed.Members{
		Voters: c.voters, Epoch: c.epoch, Reconnected: reconnected, Keyed: c.o.Keys != nil, Recheck: c.arrived,
	}, nil
}

// Stream implements feed.Source.
func (s feedSource) Stream(
	ctx context.Context, m feed.Members, replica int, wanted feed.Selection, from feed.Position, take func(feed.Page) bool,
) error {
	link, err := s.link(m.Epoch, replica)
	if err != nil {
		return err
	}
	defer s.release()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	in := wire.FollowRequest(wanted.Kind, from, wire.StreamBytes)
	in.Prefix = []byte(wanted.Prefix)
	stream, err := pbftv1.NewFollowServiceClient(link).Follow(ctx, in, grpc.MaxCallRecvMsgSize(s.pageLimit()))

	for err == nil {
		var raw wire.Raw
		var page feed.Page
		err = stream.RecvMsg(&raw)
		if err == nil {
			page, err = wire.ParsePage(raw.Data, from)
		}

		// A replica that cannot filter its pages would contradict the others, and be taken for a liar.
		if err == nil && len(page.WithPrefix(wanted.Kind, wanted.Prefix).Entries) < len(page.Entries) {
			return membership.ErrTooOld
		}
		if err == nil && !take(page) {
			break
		}
		from = page.Next
	}

	if status.Code(err) == codes.ResourceExhausted && strings.Contains(err.Error(), phrase.GRPCTooLarge) {
		s.c.mu.Lock()
		s.c.conns[replica].oversized = true
		s.c.mu.Unlock()
	}
	return err
}

// pageLimit returns the size limit for a page. Each stream holds one unconfirmed page, so this is what a faulty replica
// can make it hold. The history may have larger operations than the cluster allows now, so the limit is lifted if there
// is no quorum without the replicas that have exceeded it.
func (s feedSource) pageLimit() int {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()

	oversized := c.voters.Where(func(i int) bool { return c.conns[i].oversized })
	up := c.voters.Where(func(i int) bool { return c.conns[i].up })
	if oversized != 0 && !c.voters.Decide(up&^oversized) {
		return wire.MaxPageMessage
	}
	return c.limits.operation + pageSlack
}

// link returns the connection to a replica. As with replies, pages count only once the replica's session stream has
// been admitted, which shows that it belongs to this cluster and that a quorum has confirmed the members. Unless it
// fails, the caller must call release.
func (s feedSource) link(epoch uint64, replica int) (grpc.ClientConnInterface, error) {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()

	// Only on that stream would a replica announce that its key is retired, so vouchers cannot take its place.
	c.useAllStreams("a feed needs them")

	k := c.conns[replica]
	if epoch != c.epoch || k.absent() || !k.up {
		return nil, errNotConfirmed
	}
	c.streams.feeds++
	return k.grpc, nil
}

// hold keeps the client's streams to all replicas until release is called. They show when there may have been a seal.
func (s feedSource) hold() {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()

	c.useAllStreams("a feed needs them")
	c.streams.feeds++
}

// release notes that a call for pages has ended. Another one usually follows, so the client keeps its streams for now.
func (s feedSource) release() {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()

	c.streams.feeds--
	c.streams.keptUntil = c.now() + int64(longHold)
}

// Verdict implements feed.Source.
func (feedSource) Verdict(voters quorum.Voters, failures map[int]error) error {
	var denials, refusals quorum.Tally[string]
	for replica, err := range failures {
		switch code := status.Code(err); {
		case clusterview.Denied(err):
			denials.Add(replica, membership.Describe(err))
		case code == codes.FailedPrecondition, code == codes.Unimplemented:
			refusals.Add(replica, status.Convert(err).Message())
		}
	}

	switch {
	case voters.Decide(denials.Heard()):
		return &RefusedError{Reason: "UNAUTHENTICATED", Message: quorum.Explain(&denials, voters)}
	case voters.Decide(refusals.Heard()):
		return invalid("%s", quorum.Explain(&refusals, voters))
	}
	return nil
}
