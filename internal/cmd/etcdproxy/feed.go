package etcdproxy

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// retryPause is the time between a failed read of events and the next attempt.
const retryPause = 100 * time.Millisecond

// A feed fetches the events for all watches of a proxy.
//
// Replicas keep no subscriptions. Events are read like any other data, a page at a time, and enough replicas must
// return the same page. Even an empty page is confirmed in this way, so a faulty replica can neither add nor drop an
// event. Each watch remembers only the next revision that it needs, and gets a page only if the page starts at or
// before that revision. A watch therefore sees every event exactly once, no matter which goroutine has fetched the
// page.
//
// Watches that are up to date are attached to the feed, which reads one page for all of them whenever the cluster has
// executed a batch. A watch that starts in the past, or whose caller reads too slowly, is detached. Its own stream then
// fetches pages at the caller's pace, and attaches the watch again once it has caught up. As a result, no queue grows
// without bound, and no caller delays another.
type feed struct {
	store  *store
	header func(revision int64) *pb.ResponseHeader

	head       atomic.Uint64 // head is the latest batch that f+1 replicas are known to have executed.
	due        signal        // due wakes run when there is a new head or a new watch.
	needed     signal        // needed wakes trackHead when there is a new watch.
	catchingUp chan struct{} // catchingUp is a semaphore for the streams that are fetching a page.
	memory     limit         // memory counts the bytes that all watches occupy.

	// mu guards the fields below, and the mutable fields of all watches and watch streams. It is not held during I/O.
	mu       sync.Mutex
	attached map[*watch]struct{}
	group    *group // group caches the attached watches, and is nil after they have changed.
	queued   int    // queued is the total size of the responses in the queues of all streams.
}

// A group is a list of watches that get the same pages. It is never modified.
type group struct {
	watches []*watch
	filter  filter
}

func groupOf(watches map[*watch]struct{}) *group {
	list := slices.Collect(maps.Keys(watches))
	return &group{list, filterOf(list)}
}

// A signal wakes one goroutine. If no goroutine is waiting, it remembers one call to raise.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// await waits for the signal. It returns false if ctx ends first.
func (s signal) await(ctx context.Context) bool {
	select {
	case <-s:
		return true
	case <-ctx.Done():
		return false
	}
}

func newFeed(s *store, header func(int64) *pb.ResponseHeader) *feed {
	return &feed{
		store: s, header: header, due: newSignal(), needed: newSignal(), catchingUp: make(chan struct{}, maxCatchingUp),
		memory: limit{max: maxWatchBytes}, attached: make(map[*watch]struct{}),
	}
}

// trackHead keeps f.head current while there are attached watches, until ctx ends.
func (f *feed) trackHead(ctx context.Context) {
	for f.needed.await(ctx) {
		for f.hasWatches() && ctx.Err() == nil {
			head, err := f.store.client.AwaitBatch(ctx, f.head.Load()+1)
			if err != nil { // With head at 0, run reads the latest state, which shows whether the error is permanent.
				f.head.Store(0)
				sleep(ctx, probeInterval)
			} else {
				f.head.Store(head)
			}
			f.due.raise()
		}
		f.head.Store(0) // The head would be out of date by the time the next watch is attached.
	}
}

func (f *feed) hasWatches() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.attached) > 0
}

// run serves the attached watches until ctx ends.
func (f *feed) run(ctx context.Context) {
	for f.due.await(ctx) {
		f.mu.Lock()
		if f.group == nil {
			f.group = groupOf(f.attached)
		}
		g, from := f.group, firstNeeded(f.group.watches)
		f.mu.Unlock()
		if len(g.watches) == 0 {
			continue
		}
		p, err := f.store.fetch(ctx, f.head.Load(), from, g.filter)
		if err != nil {
			f.handleFailure(ctx, g, err)
		} else {
			f.deliver(g, p)
		}
		if err != nil || p.more || p.compacted != 0 {
			f.due.raise()
		}
	}
}

// handleFailure handles a failure to read the page for a group. err is a gRPC status. It ends the group's streams,
// unless the cluster is merely unavailable or busy, and then pauses before the next attempt.
func (f *feed) handleFailure(ctx context.Context, g *group, err error) {
	if ctx.Err() == nil && !isTemporary(err) {
		for _, w := range g.watches {
			w.stream.end(err)
		}
	}
	sleep(ctx, retryPause)
}

func isTemporary(err error) bool {
	code := status.Code(err)
	return code == codes.Unavailable || code == codes.ResourceExhausted
}

// deliver passes a page on to the group for which it was fetched.
func (f *feed) deliver(g *group, p *page) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var asking []*watchStream
	for _, w := range g.watches {
		s := w.stream
		switch {
		case w.ended:
		case p.compacted == 0:
			f.advance(w, p)
		case w.next < p.compacted || w.next == p.from:
			s.cancelCompacted(w, p.compacted)
		}
		if s.progressWanted != 0 && !slices.Contains(asking, s) {
			asking = append(asking, s)
		}
	}
	for _, s := range asking {
		s.reportProgress()
	}
}

// advance queues the events of a page for a watch. If the stream's queue is full, it detaches the watch instead. f.mu
// must be held.
func (f *feed) advance(w *watch, p *page) {
	s, events := w.stream, p.eventsFor(w)
	if len(events) > 0 && s.isFull() {
		f.detach(w)
		return
	}
	w.next = max(w.next, p.next)
	for len(events) > 0 {
		r, size := firstResponse(w, events)
		// Some clients resume a watch after the revision in the last header, so a header must not cover events that are still
		// to be sent.
		r.Header = f.header(r.Events[len(r.Events)-1].Kv.ModRevision)
		events = events[len(r.Events):]
		if len(events) == 0 {
			r.Header = f.header(p.next - 1)
		}
		s.enqueue(r, size)
		w.quiet = false
	}
	if !p.more {
		f.attach(w)
	}
}

// attach makes the feed responsible for a watch. f.mu must be held.
func (f *feed) attach(w *watch) {
	if w.attached {
		return
	}
	delete(w.stream.behind, w)
	w.attached, f.attached[w], f.group = true, struct{}{}, nil
	f.needed.raise()
	f.due.raise()
}

// detach makes the watch's own stream responsible for fetching its events. f.mu must be held.
func (f *feed) detach(w *watch) {
	f.forget(w)
	w.stream.behind[w] = struct{}{}
	w.stream.lagging.raise()
}

// forget removes a watch from the feed, if it is attached. f.mu must be held.
func (f *feed) forget(w *watch) {
	if w.attached {
		delete(f.attached, w)
		w.attached, f.group = false, nil
	}
}

// catchUp serves the detached watches of a stream until ctx ends.
func (f *feed) catchUp(ctx context.Context, s *watchStream) {
	for s.lagging.await(ctx) {
		f.mu.Lock()
		// The writer raises the signal again when it has emptied the queue.
		idle := len(s.behind) == 0 || s.isFull()
		g := groupOf(s.behind)
		from := firstNeeded(g.watches)
		f.mu.Unlock()
		if idle {
			continue
		}
		select {
		case f.catchingUp <- struct{}{}:
		case <-ctx.Done():
			return
		}
		p, err := f.store.fetch(ctx, 0, from, g.filter)
		<-f.catchingUp
		if err != nil {
			f.handleFailure(ctx, g, err)
		} else {
			f.deliver(g, p)
		}
		s.lagging.raise()
	}
}
