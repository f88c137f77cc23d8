package api

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/mirror"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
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
	errSlowFollowers = Later(codes.ResourceExhausted, time.Second,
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
		return Invalid("feed", "must be FEED_LOG, FEED_EVENTS, FEED_HEADS or FEED_CHANGES, got %d", kind)
	}

	q := feedQuery{kind: kind, prefix: string(in.GetPrefix())}
	if q.prefix != "" && filters[kind] == "" {
		return Invalid("prefix", "applies only to FEED_EVENTS and FEED_CHANGES")
	}

	var err error
	if q.heartbeat, err = heartbeatOf(in.GetHeartbeatSeconds()); err != nil {
		return err
	}
	if q.from, err = wire.CursorOf(in.GetFrom()); err != nil {
		return Invalid("from", "%v", err)
	}

	// The streams of clients begin at plain positions, and must never be refused.
	q.unchecked = in.GetResume() == "" && f.s.o.ServesClients
	if in.GetResume() != "" {
		if err := q.parseStart(in.GetResume()); err != nil {
			return Invalid("resume", "%v", err)
		}
	}

	if err := f.s.gate.May(out.Context(), f.s.RightToFollow(kind)); err != nil {
		return err
	}

	sent := 0
	limit := int(in.GetLimitBytes())
	isClient := limit == wire.StreamBytes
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
		return 0, Invalid("heartbeat_seconds", "is %d, but must be between 0 and %d", seconds, maxHeartbeatSeconds)
	}
	return time.Duration(seconds) * time.Second, nil
}

// RightToFollow returns a set of rights, any one of which allows a caller to follow the feed.
func (s *Server) RightToFollow(kind feed.Kind) request.Rights {
	switch kind {
	case feed.Heads:
		return request.AnyRight
	case feed.Events:
		return request.RightEvents
	case feed.Changes:
		return s.gate.RightToMirror()
	default:
		return request.RightHistory
	}
}

// serve sends a stream until sending fails, the caller goes away or loses its right, or the server stops or loses the
// cluster. It sends on other goroutines, one message at a time. If interrupt is not nil, it must make a send return,
// and serve then waits for those goroutines.
func (f *followService) serve(caller context.Context, flow outflow, interrupt func()) error {
	s := f.s
	round := s.o.Dismisser.NextRound()
	if reason := s.o.Dismisser.CutOff(); reason != nil {
		return errFollowElsewhere(reason)
	}

	right := flow.right
	account := s.AccountOf(CallerName(caller))
	ctx, cancel := context.WithCancel(caller)
	defer cancel()

	follower := &follower{outflow: flow, send: func(size int, send func() error) error {
		// The page may come from the very batch that revoked the right.
		if err := s.gate.MayNow(ctx, right); err != nil {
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
			return Unavailable(caller, err)
		case <-recheck.C:
			err = cmp.Or(s.gate.MayNow(ctx, right), follower.checkOutage(s.outage.Load()))
		case <-round.Done():
			err = errFollowElsewhere(context.Cause(round))
		case <-s.leaving.Done():
			err = status.Error(codes.Unavailable, ErrStopping.Error())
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
	return Later(codes.Unavailable, time.Second,
		"%v; follow again from the last position, at another server if you have one", reason)
}

// sendCounted sends a page. A large page counts towards maxFollowerBytes until the follower has accepted it.
func (f *followService) sendCounted(a *Account, size int64, send func() error) error {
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

// A feedQuery is what a follower has asked for.
type feedQuery struct {
	kind      feed.Kind
	prefix    string
	from      feed.Cursor
	fromNow   bool
	unchecked bool // unchecked is set if a plain position comes from a client, which checks its followers itself.
	heartbeat time.Duration
}

// parseStart sets the place at which the follower begins, from its text.
func (q *feedQuery) parseStart(text string) (err error) {
	if q.fromNow = strings.EqualFold(strings.TrimSpace(text), feed.Now); !q.fromNow {
		q.from, err = feed.ParseCursor(text)
	}
	return err
}

// isHeartbeat reports whether a page covers no position, which is never true of a backend's pages.
func isHeartbeat(p *feed.Page) bool { return p.From == p.Next }

// feedOutflow returns the stream that passes a feed's pages and heartbeats to send.
func (f *followService) feedOutflow(q feedQuery, send func(*feed.Page) error) outflow {
	// Heads may start at batch 0, so that one is sent even before anything is executed.
	if q.kind != feed.Heads {
		q.from.Position = q.from.Start()
	}

	// Only sends change these, so a heartbeat never names a position ahead of what was sent.
	reached := q.from
	begun := !q.fromNow

	produce := func(ctx context.Context, pass passer) error {
		from := q.from
		if !q.unchecked && q.kind != feed.Heads { // Heads have no entries that could be skipped.
			from = from.Checked()
		}

		if q.fromNow {
			var err error
			if from, _, err = mirror.Now(ctx, clusterSource{f.s}); err != nil {
				return err
			}

			err = pass(0, func() error {
				reached = from
				begun = true
				return nil
			})
			if err != nil {
				return err
			}
		}

		// The backend limits the length of a prefix, so it may select too much.
		wanted := feed.Selection{Kind: q.kind, Prefix: q.prefix[:min(len(q.prefix), signedanswer.MaxPrefix)]}
		return f.s.backend.Resume(ctx, wanted, from, func(p *feed.Page) error {
			return pass(p.Bytes(), func() error {
				reached = p.Resume()
				return send(new(p.WithPrefix(q.kind, q.prefix)))
			})
		})
	}

	beat := func() error {
		if !begun {
			return nil
		}
		return send(&feed.Page{From: reached.Position, Next: reached.Position, Stamp: reached.Stamp})
	}
	return outflow{right: f.s.RightToFollow(q.kind), produce: produce, heartbeat: q.heartbeat, beat: beat}
}

// A clusterSource implements mirror.Source on behalf of a stream's caller, whose rights the stream checks.
type clusterSource struct{ s *Server }

// Ask keeps trying, because the stream ends by itself if the server loses the cluster.
func (c clusterSource) Ask(ctx context.Context, subject pbftv1.Subject, op []byte) (*pbftv1.Answer, error) {
	// A call's load is released only when the call ends, and a stream counts what it holds in its own way.
	ctx = Uncounted(ctx)

	for pauses := mirror.Pauses(); ; {
		out, err := c.askOnce(ctx, subject, op)
		if err == nil || !mirror.MayPass(err) || errors.Is(err, ErrCannotVouch) {
			return out.GetAnswer(), err
		}
		if !pauses.Sleep(ctx) {
			return nil, ctx.Err()
		}
	}
}

func (c clusterSource) askOnce(ctx context.Context, subject pbftv1.Subject, op []byte) (*pbftv1.ProveResponse, error) {
	ctx, cancel := WithWait(ctx)
	defer cancel()
	return c.s.backend.AnswerForStream(ctx, FreshQuestion(subject, op))
}

// Changes implements mirror.Source.
func (c clusterSource) Changes(ctx context.Context, s feed.Selection, from feed.Cursor) iter.Seq2[feed.Page, error] {
	return func(yield func(feed.Page, error) bool) {
		errStopped := errors.New("the mirror has stopped following")
		err := c.s.backend.Resume(ctx, s, from, func(p *feed.Page) error {
			if !yield(*p, nil) {
				return errStopped
			}
			return nil
		})
		if !errors.Is(err, errStopped) {
			yield(feed.Page{}, err)
		}
	}
}

// ErrCannotVouch is the error for a cursor on which the others disagree with this replica, although it is not behind.
// They may have seen what a seal has changed, while this replica has only fetched the result.
var ErrCannotVouch = status.Error(codes.Unavailable, "this replica cannot tell whether a seal has changed the entries "+
	"before that position: continue at another replica, or at a proxy")

// Source returns what a stream asks the cluster with.
func (s *Server) Source() mirror.Source { return clusterSource{s} }
