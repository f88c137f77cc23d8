package gateway

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

const (
	// maxFollowerBytes limits the total size of the large pages that are being sent to followers, in bytes. A client may
	// hold no more than the amount that remains free. The limit is separate from maxBodies, so that slow followers cannot
	// block requests.
	maxFollowerBytes = 256 << 20

	// recheckFollowers is how often the rights of a follower are checked while it receives nothing.
	recheckFollowers = time.Second

	// maxHeartbeatSeconds is the longest interval between heartbeats that a follower may ask for.
	maxHeartbeatSeconds = 3600
)

var (
	errSlowFollowers = later(codes.ResourceExhausted, time.Second,
		"too many slow followers are waiting for large pages here; follow again from the last position")
	errEnoughSent = errors.New("the follower has received as many bytes as it asked for")
)

// followService serves the feeds, over gRPC and as lines of JSON.
type followService struct {
	pbftv1.UnimplementedFollowServiceServer
	s     *Server
	bytes atomic.Int64 // bytes is the size of the large pages that are being sent.
}

// Follow implements pbftv1.FollowServiceServer.
func (f *followService) Follow(in *pbftv1.FollowRequest, out grpc.ServerStreamingServer[pbftv1.FollowResponse]) error {
	kind := feed.Kind(in.GetFeed())
	switch kind {
	case feed.Log, feed.Events, feed.Heads, feed.Changes:
	case feed.Kind(pbftv1.Feed_FEED_UNSPECIFIED):
		kind = feed.Log
	default:
		return invalid("feed", "must be FEED_LOG, FEED_EVENTS, FEED_HEADS or FEED_CHANGES, got %d", kind)
	}

	q := feedQuery{kind: kind, prefix: string(in.GetPrefix())}
	if q.prefix != "" && filters[kind] == "" {
		return invalid("prefix", "applies only to FEED_EVENTS and FEED_CHANGES")
	}

	var err error
	if q.heartbeat, err = heartbeatOf(in.GetHeartbeatSeconds()); err != nil {
		return err
	}
	if q.from, err = wire.CursorOf(in.GetFrom()); err != nil {
		return invalid("from", "%v", err)
	}

	// The streams of clients begin at plain positions, and must never be refused. They are what replicas mostly serve,
	// whereas at a proxy they are the exception, which their limit identifies.
	isClient := in.GetLimitBytes() == wire.StreamBytes
	_, atReplica := f.s.role.(replicaRole)
	q.unchecked = in.GetResume() == "" && (atReplica || isClient)
	if in.GetResume() != "" {
		if err := q.parseStart(in.GetResume()); err != nil {
			return invalid("resume", "%v", err)
		}
	}

	if err := f.s.may(out.Context(), f.s.rightToFollow(kind)); err != nil {
		return err
	}

	sent := 0
	limit := int(in.GetLimitBytes())
	flow := f.feedOutflow(q, func(p *feed.Page) error {
		response := wire.FollowResponse(p)
		if !isClient { // A client derives these from the page.
			for i, entry := range response.GetEntries() {
				entry.Resume = p.Entries[i].Resume().String()
			}
		}

		if err := out.Send(response); err != nil {
			return err
		}
		if isHeartbeat(p) {
			return nil
		}

		sent += p.Bytes()
		if limit > 0 && sent >= limit {
			return errEnoughSent
		}
		return nil
	})
	return f.serveGRPC(out.Context(), flow)
}

// serveGRPC serves a stream whose end with errEnoughSent is a success.
func (f *followService) serveGRPC(ctx context.Context, flow outflow) error {
	// There is no way to interrupt Send, except by returning from the handler.
	if err := f.serve(ctx, flow, nil); !errors.Is(err, errEnoughSent) {
		return err
	}
	return nil
}

func heartbeatOf(seconds uint32) (time.Duration, error) {
	if seconds > maxHeartbeatSeconds {
		return 0, invalid("heartbeat_seconds", "is %d, but must be between 0 and %d", seconds, maxHeartbeatSeconds)
	}
	return time.Duration(seconds) * time.Second, nil
}

// rightToFollow returns a set of rights, any one of which allows a caller to follow the feed.
func (s *Server) rightToFollow(kind feed.Kind) request.Rights {
	switch kind {
	case feed.Heads:
		return anyRight
	case feed.Events:
		return request.RightEvents
	case feed.Changes:
		return s.rightToMirror()
	default:
		return request.RightHistory
	}
}

// serve sends a stream until sending fails, the caller goes away or loses its right, or the server stops or loses the
// cluster. It sends on other goroutines, one message at a time. If interrupt is not nil, it must make a send return,
// and serve then waits for those goroutines.
func (f *followService) serve(caller context.Context, flow outflow, interrupt func()) error {
	s := f.s
	round := s.role.dismisser().NextRound()
	if reason := s.role.dismisser().CutOff(); reason != nil {
		return errFollowElsewhere(reason)
	}

	right := flow.right
	account := s.accounts.of(s.caller(caller))
	ctx, cancel := context.WithCancel(caller)
	defer cancel()

	follower := &follower{outflow: flow, send: func(size int, send func() error) error {
		// The page may come from the very batch that revoked the right.
		if err := s.mayNow(ctx, right); err != nil {
			return err
		}
		return f.sendCounted(account, int64(size), send)
	}}
	ended := make(chan error, 1)
	s.streams.Go(func() { ended <- follower.run(ctx) })

	// The sender checks the right only when it has a page. Without the ticker, a revoked follower would keep its call
	// for as long as the feed is idle, or it does not read.
	recheck := time.NewTicker(recheckFollowers)
	defer recheck.Stop()
	var err error
	for err == nil {
		select {
		case err = <-ended:
			if errors.Is(err, errEnoughSent) {
				return err
			}
			if errors.Is(err, feed.ErrOtherHistory) {
				return status.Error(codes.OutOfRange, err.Error())
			}
			return errUnavailable(caller, err)
		case <-recheck.C:
			err = cmp.Or(s.mayNow(ctx, right), follower.checkOutage(s.outage.Load()))
		case <-round.Done():
			err = errFollowElsewhere(context.Cause(round))
		case <-s.leaving.Done():
			err = status.Error(codes.Unavailable, errStopping.Error())
		}
	}

	if interrupt != nil {
		cancel()
		interrupt()
		<-ended //nolint:errcheck // err already says why the stream ends
	}
	return err
}

// errFollowElsewhere ends a feed at a proxy that is cut off from the cluster.
func errFollowElsewhere(reason error) error {
	return later(codes.Unavailable, time.Second,
		"%v; follow again from the last position, at another server if you have one", reason)
}

// sendCounted sends a page. A large page counts towards maxFollowerBytes until the follower has accepted it.
func (f *followService) sendCounted(a *account, size int64, send func() error) error {
	if size <= smallBody {
		return send()
	}

	// The client's own bytes count twice in the sum, which limits it to as much as remains free.
	defer f.bytes.Add(-size)
	defer a.pages.Add(-size)
	if f.bytes.Add(size)+a.pages.Add(size) > maxFollowerBytes {
		return errSlowFollowers
	}
	return send()
}
