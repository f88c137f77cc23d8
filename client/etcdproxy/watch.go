package etcdproxy

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/etcd/op"
)

const (
	// NotifyInterval is how often a watch without events is told the revision, if it has asked for that.
	NotifyInterval = 5 * time.Second
	// Once a stream has manyWatches, those that it creates within groupPeriod share one read of the store's revision.
	manyWatches = 8
	groupPeriod = 200 * time.Millisecond
	// noWatch is the id in a response that concerns no single watch.
	noWatch = -1
	// controlSize is roughly the memory that a response without events takes.
	controlSize = 256
)

// These reasons for refusing a watch are copied from etcd.
const (
	reasonEmptyRange  = "mvcc: watcher range is empty"
	reasonDuplicateID = "mvcc: duplicate watch ID provided on the WatchStream"
)

var reasonTooMany = fmt.Sprintf("pbft: the watches of this proxy would take more than %d MiB, at %d bytes each plus "+
	"their keys; cancel some, or start another proxy", maxWatchBytes>>20, watchOverhead)

// A watch is one subscription on a stream.
type watch struct {
	op.Span
	stream *watchStream
	id     int64
	start  int64 // start is the revision that the caller asked for, or 0.
	// compacted is the compacted revision when the watch was created. As in etcd, its events have no previous pairs.
	compacted int64

	noPut, noDelete, prevKV, fragment, notify bool

	// The feed's mutex guards the remaining fields.
	next     int64 // next is the first revision whose events have not been queued; see sync.
	indexed  bool  // indexed is set while the watch is in the feed's index.
	attached bool  // attached is set while the feed serves the watch.
	quiet    bool  // quiet is set if the watch has had no events since the last round of notifications.
	ended    bool
	onEnd    func() // onEnd, if not nil, is called with the mutex held when the watch ends.
}

func (w *watch) size() int { return watchOverhead + len(w.Key) + len(w.End) }

// hasBegun reports whether w is past the revision at which it starts. The feed's mutex must be held.
func (w *watch) hasBegun() bool { return w.start < w.next }

// wants reports whether an event for one of the keys of w is new to it, and passes its filters.
func (w *watch) wants(e *mvccpb.Event) bool {
	if e.Kv.ModRevision < w.next {
		return false
	}
	if e.Type == mvccpb.Event_DELETE {
		return !w.noDelete
	}
	return !w.noPut
}

// sync moves w.next past the pages that had nothing for w. The feed's mutex must be held.
func (w *watch) sync() {
	if w.indexed {
		w.next = max(w.next, w.stream.feed.next)
	}
}

// A watchStream is one call to Watch. Three goroutines serve it: one handles the requests, one fetches the events of
// watches that are behind, and one sends the responses. All responses pass through one queue, so that a report of
// progress never overtakes an event.
type watchStream struct {
	p    *proxy
	feed *feed
	end  context.CancelCauseFunc // end ends the call with a gRPC status.

	ready   wait.Bell // ready wakes the writer when a response has been queued.
	drained wait.Bell // drained wakes the reader of requests when responses have been sent.
	lagging wait.Bell // lagging wakes feed.catchUp.

	// Only the reader of requests uses these fields, which describe the current group of new watches.
	groupStatus      *op.Result
	groupUntil       time.Time
	groupCompactions int64

	// The feed's mutex guards the remaining fields.
	watches map[int64]*watch
	behind  watchSet // behind holds the watches that are not attached to the feed.
	nextID  int64
	queue   []*pb.WatchResponse
	queued  int // queued is the size of the responses that are in the queue or being sent.
	closed  bool
	// progressWanted is the revision that all watches must reach before a request for progress is answered, or 0.
	// progressLatest is the same for the latest request.
	progressWanted, progressLatest int64
}

// Watch implements pb.WatchServer.
func (p *proxy) Watch(stream pb.Watch_WatchServer) error {
	ctx, end := context.WithCancelCause(stream.Context())
	defer end(nil)
	s := &watchStream{
		p:       p,
		feed:    p.feed,
		end:     end,
		ready:   wait.NewBell(),
		drained: wait.NewBell(),
		lagging: wait.NewBell(),
		watches: make(map[int64]*watch),
		behind:  watchSet{},
	}
	s.open()
	defer s.close()

	go p.feed.catchUp(ctx, s)
	go func() {
		// A caller that has closed its side of the stream keeps its watches. Most JSON callers close it.
		if err := s.readRequests(ctx, stream); !errors.Is(err, io.EOF) {
			end(err)
		}
	}()

	notifications := time.NewTicker(cmp.Or(p.o.NotifyInterval, NotifyInterval))
	defer notifications.Stop()
	for {
		select {
		case <-s.ready:
			if err := s.flush(stream); err != nil {
				return err
			}
		case <-notifications.C:
			s.notifyQuiet()
		case <-ctx.Done():
			return endedBy(ctx)
		}
	}
}

func (s *watchStream) readRequests(ctx context.Context, stream pb.Watch_WatchServer) error {
	for s.awaitRoom(ctx) {
		in, err := stream.Recv()
		if err != nil {
			return err
		}

		switch q := in.GetRequestUnion().(type) {
		case *pb.WatchRequest_CreateRequest:
			err = s.create(ctx, q.CreateRequest)
		case *pb.WatchRequest_CancelRequest:
			s.cancel(q.CancelRequest.GetWatchId())
		case *pb.WatchRequest_ProgressRequest:
			err = s.requestProgress(ctx)
		}
		if err != nil {
			return err
		}
	}
	return endedBy(ctx)
}

// awaitRoom waits until the queue has room for the answer to a request. It returns false if ctx ends first.
func (s *watchStream) awaitRoom(ctx context.Context) bool {
	for {
		s.feed.mu.Lock()
		full := s.isFull()
		s.feed.mu.Unlock()
		if !full {
			return true
		}

		if !await(ctx, s.drained) {
			return false
		}
	}
}

// status reads the state of the store. A watch outlasts an outage of the cluster, so status retries until ctx ends.
func (s *watchStream) status(ctx context.Context) (*op.Result, error) {
	for {
		r, err := s.p.store.readLatest(ctx, &op.Op{Kind: op.KindStatus})
		if !isTemporary(err) || !wait.Sleep(ctx, retryPause) {
			return r, err
		}
	}
}

// startingPoint returns the state from which a new watch starts. clientv3 asks for a watch only once the previous one
// exists, so a group cannot be collected in advance, and shares the read for its first watch instead. As at a member of
// etcd that lags, a watch may then start a little early, but never before anything that this proxy has reported.
func (s *watchStream) startingPoint(ctx context.Context) (*op.Result, error) {
	s.feed.mu.Lock()
	few := len(s.watches) < manyWatches
	compactions := s.p.store.compactions.Load()
	s.feed.mu.Unlock()

	// After a compaction, the group's status would let a watch start at a revision that must be refused.
	groupIsCurrent := compactions == s.groupCompactions && !time.Now().After(s.groupUntil)
	if !few && groupIsCurrent {
		s.groupStatus.Revision = max(s.groupStatus.Revision, s.p.store.reported.Load())
		return s.groupStatus, nil
	}

	now, err := s.status(ctx)
	if err != nil {
		return nil, err
	}

	s.groupStatus = now
	s.groupUntil = time.Now().Add(groupPeriod)
	s.groupCompactions = compactions
	return now, nil
}

// newWatch returns the watch that q asks for. now is the status of the store.
func (s *watchStream) newWatch(q *pb.WatchCreateRequest, now *op.Result) *watch {
	w := &watch{
		Span:      op.Span{Key: q.GetKey(), End: q.GetRangeEnd()},
		stream:    s,
		id:        q.GetWatchId(),
		start:     q.GetStartRevision(),
		compacted: now.Compacted,

		noPut:    slices.Contains(q.GetFilters(), pb.WatchCreateRequest_NOPUT),
		noDelete: slices.Contains(q.GetFilters(), pb.WatchCreateRequest_NODELETE),
		prevKV:   q.GetPrevKv(),
		fragment: q.GetFragment(),
		notify:   q.GetProgressNotify(),

		next:  q.GetStartRevision(),
		quiet: true,
	}

	if len(w.Key) == 0 {
		w.Key = []byte{0} // the smallest key
	}
	if w.start == 0 {
		w.next = now.Revision + 1
	}
	return w
}

// create adds a watch. A refusal is a response rather than an error, so that the stream keeps its other watches.
func (s *watchStream) create(ctx context.Context, q *pb.WatchCreateRequest) error {
	now, err := s.startingPoint(ctx)
	if err != nil {
		return err
	}
	w := s.newWatch(q, now)

	s.feed.mu.Lock()
	defer s.feed.mu.Unlock()
	if s.closed {
		return nil
	}

	created := &pb.WatchResponse{Header: s.p.header(now.Revision), Created: true}
	if reason := s.admit(w); reason != "" {
		created.CancelReason = reason
		created.WatchId = noWatch
		created.Canceled = true
		s.enqueue(created, controlSize)
		return nil
	}
	created.WatchId = w.id
	s.enqueue(created, controlSize)

	switch {
	case w.next < now.Compacted:
		s.cancelCompacted(w, now.Compacted)
	case w.next <= now.Revision: // If the feed read the past for this watch, all others would have to wait.
		s.feed.detach(w)
	default:
		s.feed.attach(w)
	}
	return nil
}

// admit adds a watch to the stream and gives it an id, or returns the reason for refusing it. The feed's mutex must be
// held. The same goes for each of the following methods that does not lock the mutex itself.
func (s *watchStream) admit(w *watch) (reason string) {
	switch {
	case w.start < 0:
		return rpctypes.ErrCompacted.Error()
	case !w.Single() && !w.Unbounded() && bytes.Compare(w.Key, w.End) >= 0:
		return reasonEmptyRange
	case w.id != 0 && s.watches[w.id] != nil:
		return reasonDuplicateID
	case !s.feed.memory.take(w.size()):
		return reasonTooMany
	}

	if w.id == 0 {
		for s.watches[s.nextID] != nil {
			s.nextID++
		}
		w.id = s.nextID
		s.nextID++
	}

	s.watches[w.id] = w
	s.feed.watches.Add(1)
	return ""
}

func (s *watchStream) remove(w *watch) {
	w.ended = true
	if w.onEnd != nil {
		w.onEnd()
	}

	s.feed.forget(w)
	delete(s.behind, w)
	delete(s.watches, w.id)
	s.feed.watches.Add(-1)
	s.feed.memory.release(w.size())
}

// cancelCompacted ends a watch whose next events no longer exist. As in etcd, the header has no revision.
func (s *watchStream) cancelCompacted(w *watch, compacted int64) {
	s.remove(w)
	s.enqueue(&pb.WatchResponse{Header: s.p.header(0), WatchId: w.id, Canceled: true, CompactRevision: compacted},
		controlSize)
}

func (s *watchStream) cancel(id int64) {
	s.feed.mu.Lock()
	defer s.feed.mu.Unlock()

	w := s.watches[id]
	if w == nil {
		return
	}

	s.remove(w)
	header := s.p.header(s.p.store.reported.Load())
	s.enqueue(&pb.WatchResponse{Header: header, WatchId: id, Canceled: true}, controlSize)

	// This watch may have been the only one that held up a report.
	s.reportProgress()
}

// requestProgress arranges for the caller to be told a revision up to which it has all events. The revision covers
// every write that was answered before the request.
func (s *watchStream) requestProgress(ctx context.Context) error {
	s.feed.mu.Lock()
	ignored := s.p.o.Strict && len(s.behind) > 0
	s.feed.mu.Unlock()
	if ignored {
		return nil
	}

	now, err := s.status(ctx)
	if err != nil {
		return err
	}

	s.feed.mu.Lock()
	defer s.feed.mu.Unlock()
	for _, w := range s.watches {
		if w.start > now.Revision { // As in etcd, the request is ignored while a watch starts in the future.
			return nil
		}
	}

	if s.progressWanted == 0 { // An earlier request must not be put off for ever by later ones.
		s.progressWanted = now.Revision
	}
	s.progressLatest = now.Revision
	s.feed.asking[s] = struct{}{}
	s.reportProgress()
	return nil
}

// reportProgress answers a request for progress once all watches have reached the same revision. Clients resume every
// watch of the stream after the reported revision, so a watch that was further ahead would see events twice.
func (s *watchStream) reportProgress() {
	if s.progressWanted == 0 {
		return
	}

	next := int64(0)
	for _, w := range s.watches {
		w.sync()
		reached := w.hasBegun() && w.next > s.progressWanted
		inStep := next == 0 || w.next == next
		if !reached || !inStep {
			return
		}
		next = w.next
	}

	s.progressWanted = 0
	delete(s.feed.asking, s)
	if next == 0 { // etcd does not answer on a stream without watches.
		return
	}

	s.enqueue(&pb.WatchResponse{Header: s.p.header(next - 1), WatchId: noWatch}, controlSize)

	// A later request needs a report of its own if this one does not cover it.
	if next <= s.progressLatest {
		s.progressWanted = s.progressLatest
		s.feed.asking[s] = struct{}{}
	}
}

// notifyQuiet reports the current revision to each watch that has asked for progress notifications and has had no
// recent events.
func (s *watchStream) notifyQuiet() {
	s.feed.mu.Lock()
	defer s.feed.mu.Unlock()

	for _, w := range s.watches {
		w.sync()
		if w.notify && w.quiet && w.attached && w.hasBegun() && !s.isFull() {
			s.enqueue(&pb.WatchResponse{Header: s.p.header(w.next - 1), WatchId: w.id}, controlSize)
		}
		w.quiet = true
	}
}

// isFull reports whether the queue must shrink before more is added. An empty queue is never full.
func (s *watchStream) isFull() bool {
	return s.queued >= maxQueuedBytes || (s.queued > 0 && s.feed.queued >= maxAllQueuedBytes)
}

func (s *watchStream) enqueue(r *pb.WatchResponse, size int) {
	s.queue = append(s.queue, r)
	s.queued += size
	s.feed.queued += size
	s.ready.Ring()
}

// flush sends the queued responses.
func (s *watchStream) flush(stream pb.Watch_WatchServer) error {
	s.feed.mu.Lock()
	responses := s.queue
	size := s.queued
	s.queue = nil
	s.feed.mu.Unlock()

	// Send waits for a slow caller, so it must not hold the mutex that all streams share.
	for _, r := range responses {
		if err := stream.Send(r); err != nil {
			return err
		}
	}

	s.feed.mu.Lock()
	defer s.feed.mu.Unlock()
	s.queued -= size
	s.feed.queued -= size
	s.drained.Ring()
	if len(s.behind) > 0 {
		s.lagging.Ring()
	}
	return nil
}

func (s *watchStream) open() {
	s.feed.mu.Lock()
	defer s.feed.mu.Unlock()

	s.feed.open[s] = struct{}{}
	s.feed.streams.Add(1)
}

func (s *watchStream) close() {
	s.feed.mu.Lock()
	defer s.feed.mu.Unlock()

	for _, w := range s.watches {
		s.remove(w)
	}
	delete(s.feed.open, s)
	delete(s.feed.asking, s)
	s.feed.streams.Add(-1)
	s.feed.queued -= s.queued

	s.closed = true
	s.queue = nil
	s.queued = 0
}
