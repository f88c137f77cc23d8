//go:build linux

package diff

import (
	"context"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// A watch is open on both sides, on a stream of its own.
type watch struct {
	request *pb.WatchCreateRequest
	streams map[*side]*stream
}

// A stream buffers the responses of a watch. It checks the rules that must hold regardless of how the server groups the
// events.
type stream struct {
	pb.Watch_WatchClient
	cancel   context.CancelFunc
	arrived  chan *pb.WatchResponse
	err      error // err is valid once arrived is closed.
	complete int64 // No further event may have this revision or an earlier one.
	last     int64 // last is the revision of the latest event.
	ended    bool
}

func (s *side) newStream() (*stream, error) {
	ctx, cancel := context.WithCancel(s.Ctx())
	client, err := s.watch.Watch(ctx, anySize)
	if err != nil {
		cancel()
		return nil, err
	}
	w := &stream{Watch_WatchClient: client, cancel: cancel, arrived: make(chan *pb.WatchResponse, 1<<14)}
	go func() {
		defer close(w.arrived)
		for {
			r, err := client.Recv()
			if err != nil {
				w.err = err
				return
			}
			w.arrived <- r
		}
	}()
	return w, nil
}

// ask sends a request, unless it is nil, and returns the next response.
func (w *stream) ask(ctx context.Context, q *pb.WatchRequest) (*pb.WatchResponse, error) {
	if q != nil {
		_ = w.Send(q) // If this fails, so does the next Recv.
	}
	select {
	case r, ok := <-w.arrived:
		if !ok {
			return nil, w.err
		}
		return r, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func create(q *pb.WatchCreateRequest) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: q}}
}

var progress = &pb.WatchRequest{
	RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}},
}

// drain returns all events up to rev as one response. It relies on a progress notification to know that it has them.
func (w *stream) drain(ctx context.Context, rev int64) (*pb.WatchResponse, error) {
	all := &pb.WatchResponse{}
	again := time.NewTicker(10 * time.Millisecond) // etcd ignores the request while a watch is catching up.
	defer again.Stop()
	_ = w.Send(progress)
	for notified := int64(0); !w.ended && notified < rev; {
		select {
		case <-again.C:
			_ = w.Send(progress)
		case <-ctx.Done():
			return nil, fmt.Errorf("no progress notification for revision %d", rev)
		case r, ok := <-w.arrived:
			switch {
			case !ok:
				return nil, w.err
			case r.Canceled:
				w.ended, all.Canceled, all.CompactRevision = true, true, r.CompactRevision
			case len(r.Events) == 0:
				notified = r.GetHeader().GetRevision()
				if notified > rev {
					return nil, fmt.Errorf("progress was reported up to revision %d, but the store is at %d", notified, rev)
				}
				w.complete = max(w.complete, notified)
			}
			for _, e := range r.Events {
				if at := e.GetKv().GetModRevision(); at <= w.complete || at < w.last {
					return nil, fmt.Errorf("an event of revision %d arrived after one of %d, when %d was complete",
						at, w.last, w.complete)
				}
				w.last, all.Events = e.Kv.ModRevision, append(all.Events, e)
			}
			if !r.Fragment {
				w.complete = max(w.complete, w.last)
			}
		}
	}
	return all, nil
}

func (t *session) openWatch(q *pb.WatchCreateRequest) {
	w := &watch{request: q, streams: map[*side]*stream{}}
	for _, s := range t.sides {
		var err error
		w.streams[s], err = s.newStream()
		if err != nil {
			t.fail("cannot open a watch stream: %v", err)
		}
	}
	t.must("WatchCreate", q, func(ctx context.Context, s *side) (proto.Message, error) {
		r, err := w.streams[s].ask(ctx, create(q))
		w.streams[s].ended = r.GetCanceled()
		return r, err
	})
	t.open = append(t.open, w)
}

func (t *session) compareWatch(w *watch) {
	if w.request.StartRevision > t.rev {
		return // A watch that starts in the future gets no progress notifications.
	}
	got := t.must("WatchEvents", w.request, func(ctx context.Context, s *side) (proto.Message, error) {
		return w.streams[s].drain(ctx, t.rev)
	}).(*pb.WatchResponse)
	t.seen["events"] += len(got.Events)
	if got.CompactRevision != 0 {
		t.seen["watches that were compacted"]++
	}
}

func (t *session) closeWatch(i int) {
	t.compareWatch(t.open[i])
	for _, s := range t.open[i].streams {
		s.cancel()
	}
	t.open = slices.Delete(t.open, i, i+1)
}
