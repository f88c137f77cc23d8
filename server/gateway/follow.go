package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	rpccode "google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/feed"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/wire"
)

const (
	// maxFollowerBytes limits the large pages that are being sent to followers, in bytes. A client may use at most as
	// much as it leaves free. This is separate from the limit on requests, so that slow followers cannot block those.
	maxFollowerBytes = 256 << 20

	// recheckFollowers is how often the rights of a follower are checked while it receives nothing.
	recheckFollowers = time.Second
	// lastLineTimeout is how long a follower gets to read why its stream ends.
	lastLineTimeout = time.Second
)

var (
	errSlowFollowers = later(codes.ResourceExhausted, time.Second,
		"too many slow followers are waiting for large pages here; follow again from the last position")
	errEnoughSent = errors.New("the follower has received as many bytes as it asked for")
)

// A feedSource is a Backend that can be followed.
type feedSource interface {
	// Follow passes consecutive pages to send, starting at from, until send fails or ctx ends. It returns the cause.
	Follow(ctx context.Context, kind feed.Kind, from feed.Position, send func(*feed.Page) error) error
}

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
	case feed.Log, feed.Events, feed.Heads:
	case feed.Kind(pbftv1.Feed_FEED_UNSPECIFIED):
		kind = feed.Log
	default:
		return invalid("feed", "must be FEED_LOG, FEED_EVENTS or FEED_HEADS, got %d", kind)
	}
	if err := f.admit(out.Context(), kind); err != nil {
		return err
	}
	sent, limit := 0, int(in.GetLimitBytes())
	// The call must be able to end while Send is blocked, and only returning from this method unblocks it.
	err := f.serve(out.Context(), kind, wire.PositionOf(in.GetFrom()), nil, func(p *feed.Page) error {
		if err := out.Send(wire.FollowResponse(p)); err != nil {
			return err
		}
		sent += p.Bytes()
		if limit > 0 && sent >= limit {
			return errEnoughSent
		}
		return nil
	})
	if errors.Is(err, errEnoughSent) {
		return nil
	}
	return err
}

// rightToFollow returns the rights of which a follower needs one. The log and the events reveal what all clients do.
func rightToFollow(kind feed.Kind) request.Rights {
	if kind == feed.Heads {
		return anyRight
	}
	return request.RightRead
}

// admit returns nil if the caller may begin to follow a feed.
func (f *followService) admit(ctx context.Context, kind feed.Kind) error {
	if _, ok := f.s.backend.(feedSource); !ok {
		return status.Error(codes.Unimplemented, "this server cannot be followed")
	}
	return f.s.may(ctx, rightToFollow(kind))
}

// serve sends a feed until that fails, the caller goes away or loses its right, or the server stops. It calls send
// on another goroutine. If interrupt is not nil, it must make send return, and serve then waits for that goroutine.
func (f *followService) serve(
	caller context.Context, kind feed.Kind, from feed.Position, interrupt func(), send func(*feed.Page) error,
) error {
	s, right := f.s, rightToFollow(kind)
	account := s.accounts.of(s.caller(caller))
	ctx, cancel := context.WithCancel(caller)
	defer cancel()
	if kind != feed.Heads { // From batch 0, a follower gets the head even if nothing has been executed.
		from = from.Start()
	}
	ended := make(chan error, 1)
	s.streams.Go(func() {
		ended <- s.backend.(feedSource).Follow(ctx, kind, from, func(p *feed.Page) error {
			// The page may come from the very batch that revoked the right.
			if err := s.mayNow(ctx, right); err != nil {
				return err
			}
			return f.sendCounted(account, p, send)
		})
	})
	recheck := time.NewTicker(recheckFollowers)
	defer recheck.Stop()
	var err error
	for err == nil {
		select {
		case err = <-ended:
			if errors.Is(err, errEnoughSent) {
				return err
			}
			return errUnavailable(caller, err)
		case <-recheck.C:
			err = s.mayNow(ctx, right)
		case <-s.stopping:
			err = status.Error(codes.Unavailable, errStopping.Error())
		}
	}
	if interrupt != nil {
		cancel()
		interrupt()
		<-ended
	}
	return err
}

// sendCounted sends a page, and counts it against the limit for as long as the follower is not ready for it.
func (f *followService) sendCounted(a *account, p *feed.Page, send func(*feed.Page) error) error {
	size := int64(p.Bytes())
	if size <= smallBody {
		return send(p)
	}
	defer f.bytes.Add(-size)
	defer a.pages.Add(-size)
	if f.bytes.Add(size)+a.pages.Add(size) > maxFollowerBytes {
		return errSlowFollowers
	}
	return send(p)
}

// route returns the HTTP route that streams a feed.
func (f *followService) route(kind feed.Kind) route {
	params := map[string]uint64{"from": anyText}
	if kind == feed.Events {
		params["topic"] = anyText
	}
	return route{method: http.MethodGet, params: params, stream: func(w http.ResponseWriter, r *http.Request) {
		f.serveLines(w, r, kind)
	}}
}

// serveLines streams a feed as one JSON object per line. If the stream fails, its last line is the error.
func (f *followService) serveLines(w http.ResponseWriter, r *http.Request, kind feed.Kind) {
	query, from := r.URL.Query(), feed.First
	err := f.admit(r.Context(), kind)
	if err == nil && query.Has("from") {
		from, err = feed.ParsePosition(query.Get("from"))
		if err != nil {
			err = invalid("from", "%v", err)
		}
	}
	if err != nil {
		writeError(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	out := lineWriter{w, http.NewResponseController(w)}
	if out.write(nil, answerTimeout) != nil || r.Method == http.MethodHead {
		return
	}
	prefix := query.Get("topic")
	err = f.serve(r.Context(), kind, from, out.interrupt, func(p *feed.Page) error {
		return out.write(wire.AppendFeedLines(nil, kind, withTopic(p, prefix)), answerTimeout)
	})
	failure := status.Convert(err)
	last, _ := json.Marshal(map[string]errorBody{ // This cannot fail.
		"error": {Code: rpccode.Code(failure.Code()).String(), Message: failure.Message()},
	})
	_ = out.write(append(last, '\n'), lastLineTimeout) // The caller may have gone.
}

// withTopic returns the page without the events whose topics do not begin with prefix.
func withTopic(p *feed.Page, prefix string) *feed.Page {
	if prefix == "" {
		return p
	}
	out := &feed.Page{From: p.From, Next: p.Next, Gap: p.Gap}
	for i := range p.Entries {
		if strings.HasPrefix(p.Entries[i].Topic, prefix) {
			out.Entries = append(out.Entries, p.Entries[i])
		}
	}
	return out
}

// A lineWriter writes a response that has no end, and so cannot have the server's deadline for a whole response.
type lineWriter struct {
	w       http.ResponseWriter
	control *http.ResponseController
}

// write sends lines at once. It fails if the caller does not read them in time.
func (l lineWriter) write(lines []byte, timeout time.Duration) error {
	if err := l.control.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	if _, err := l.w.Write(lines); err != nil {
		return err
	}
	return l.control.Flush()
}

// interrupt makes a write that is blocked fail.
func (l lineWriter) interrupt() {
	_ = l.control.SetWriteDeadline(time.Now()) // This fails only if the connection is already closed.
}
