package etcdproxy

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/pkg/v3/adt"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/etcd/op"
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
// without bound, and a slow caller delays no other. Likewise, the watches of a large revision are set aside, and one
// goroutine fetches it for all of them.
type feed struct {
	store  *store
	header func(revision int64) *pb.ResponseHeader

	head       atomic.Uint64 // head is the latest batch that f+1 replicas are known to have executed.
	due        wait.Bell     // due wakes run when there is a new head or a new watch.
	needed     wait.Bell     // needed wakes trackHead when there is a new watch.
	catchingUp chan struct{} // catchingUp is a semaphore for the streams that are fetching a page.
	bulk       bulkEncodings // bulk limits the huge responses that are encoded at once.
	memory     limit         // memory counts the bytes that all watches occupy.

	watches, streams atomic.Int64 // These are counted for the metrics.

	// mu guards the fields below, and the mutable fields of all watches and watch streams. It is not held during I/O.
	mu     sync.Mutex
	queued int                       // queued is the total size of the responses in the queues of all streams.
	open   map[*watchStream]struct{} // open holds all streams.
	asking map[*watchStream]struct{} // asking holds the streams that wait for a report of progress.

	// An attached watch is joining until it has had all events before next. It then moves to the index, where only a page
	// with one of its keys touches it.
	attached, joining watchSet
	index             index
	next              int64
	filter            filter // filter covers the watches in the index.
	removed           int    // removed counts the watches that have left since the filter was built.
}

// await waits until the bell rings. It returns false if ctx ends first.
func await(ctx context.Context, bell wait.Bell) bool {
	select {
	case <-bell:
		return true
	case <-ctx.Done():
		return false
	}
}

func newFeed(s *store, header func(int64) *pb.ResponseHeader) *feed {
	return &feed{
		store:  s,
		header: header,

		due:        wait.NewBell(),
		needed:     wait.NewBell(),
		catchingUp: make(chan struct{}, maxCatchingUp),
		bulk:       newBulkEncodings(),
		memory:     limit{max: maxWatchBytes},

		open:     make(map[*watchStream]struct{}),
		asking:   make(map[*watchStream]struct{}),
		attached: watchSet{},
		joining:  watchSet{},
		index:    index{tree: adt.NewIntervalTree()},
	}
}

// trackHead keeps f.head current while there are attached watches, until ctx ends.
func (f *feed) trackHead(ctx context.Context) {
	for await(ctx, f.needed) {
		for f.hasWatches() && ctx.Err() == nil {
			head, err := private.Of(f.store.key.Client()).Feeds().AwaitOtherHead(ctx, f.head.Load())
			if err != nil { // With head at 0, run reads the latest state, which shows whether the error is permanent.
				f.head.Store(0)
				wait.Sleep(ctx, probeInterval)
			} else {
				f.head.Store(head)
			}
			f.due.Ring()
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
	batch := uint64(0)
	revision := int64(0) // The store had no later revision at that batch.
	for await(ctx, f.due) {
		joining, from := f.prepare()
		head := f.head.Load()
		upToDate := head != 0 && head == batch && from > revision
		if from == noneNeeded || upToDate {
			// There is nothing to fetch, but an empty page still moves the joining watches to the index.
			f.publish(joining, &page{from: from, next: from, revision: revision})
			continue
		}

		p, err := f.fetch(ctx, head, from, joining)
		switch {
		case err != nil:
			f.handleFailure(ctx, f.attached, err)
		case !p.partial:
			batch = head
			revision = p.revision
			f.publish(joining, p)
		}

		// Watches that may still be behind must not wait for a new batch, which an idle cluster never executes.
		if err != nil || p.more || p.compacted != 0 {
			f.due.Ring()
		}
	}
}

// fetch reads a page for the watches in the index and the given joining ones. If the first revision is large, it sets
// aside the watches that make it so, and removes them from joining. If none of the remaining watches needs that
// revision, fetch returns a partial page, which the caller must discard.
//
// The cursor only advances, and watches attached during this call wait for the next page, so they cannot keep the
// feed at one revision.
func (f *feed) fetch(ctx context.Context, batch uint64, from int64, joining watchSet) (*page, error) {
	aside := watchSet{}
	at := op.Position{Revision: from}
	for {
		// Only this goroutine changes the filter, so it can read it without the mutex.
		p, err := f.store.fetch(ctx, batch, at, f.filter, fetchOptions{allowPartial: true})
		if err == nil && p.partial {
			stillNeeded := f.setAside(p, joining, aside)
			if stillNeeded == from {
				at = p.rest // The remaining watches have no events before this position.
				continue
			}
		}

		if len(aside) > 0 {
			go f.serveAside(ctx, aside)
		}
		return p, err
	}
}

// prepare extends the filter to the joining watches. It returns them, and the first revision that any watch needs.
func (f *feed) prepare() (joining watchSet, from int64) {
	f.mu.Lock()
	defer f.mu.Unlock()

	// A filter can shrink only by being rebuilt. Waiting for many removals keeps the cost of each constant on average.
	if f.removed > len(f.attached)/16 {
		f.rebuildFilter(f.attached)
	}
	f.filter.add(f.joining)

	joining = maps.Collect(maps.All(f.joining)) // Clone would also copy the unused capacity.
	return joining, f.firstNeeded(f.joining)
}

// rebuildFilter replaces the filter with one for the given watches. f.mu must be held.
func (f *feed) rebuildFilter(watches watchSet) {
	f.filter = filter{}
	f.removed = 0
	f.filter.add(watches)
}

// firstNeeded returns the first revision that the index or any of the given joining watches needs. f.mu must be held.
func (f *feed) firstNeeded(joining watchSet) int64 {
	indexIsEmpty := len(f.joining) == len(f.attached)
	if indexIsEmpty {
		return firstNeeded(joining)
	}
	return min(f.next, firstNeeded(joining))
}

// publish passes a page on to the watches in the index, and to those that were joining when it was requested.
func (f *feed) publish(joining watchSet, p *page) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if p.compacted != 0 {
		f.deliver(slices.Collect(maps.Keys(f.attached)), p)
		f.next = max(f.next, p.compacted) // Every watch that needed an earlier revision has ended.
		return
	}

	recipients := f.index.match(p.events)
	recipients = slices.AppendSeq(recipients, maps.Keys(joining))
	f.deliver(recipients, p)
	f.next = max(f.next, min(p.next, p.revision+1)) // The page may start in the future.

	// The index assumes that its watches have had all events before f.next, so a watch that lacks some keeps joining.
	for w := range joining {
		if w.attached && w.next >= f.next {
			delete(f.joining, w)
			f.index.add(w)
			w.indexed = true
		}
	}

	for s := range f.asking {
		s.reportProgress()
	}
}

// handleFailure handles a failure to read the page for some watches. err is a gRPC status. It ends their streams,
// unless the cluster is merely unavailable or busy, and then pauses before the next attempt.
func (f *feed) handleFailure(ctx context.Context, watches watchSet, err error) {
	if ctx.Err() == nil && (!isTemporary(err) || f.store.unusable() != nil) {
		f.mu.Lock()
		for w := range watches {
			w.stream.end(err)
		}
		f.mu.Unlock()
	}

	wait.Sleep(ctx, retryPause)
}

func isTemporary(err error) bool {
	code := status.Code(err)
	return code == codes.Unavailable || code == codes.ResourceExhausted
}

// deliver passes a page on to watches for which it was fetched. f.mu must be held.
func (f *feed) deliver(watches []*watch, p *page) {
	for _, w := range watches {
		w.sync()
		f.advance(w, p, p.responsesFor(w))
	}
}

// advance queues a watch's events from a page. If the stream's queue is full, it detaches the watch instead. f.mu must
// be held.
func (f *feed) advance(w *watch, p *page, responses []sizedResponse) {
	s := w.stream
	switch {
	case w.ended:
		return
	case p.compacted != 0:
		if w.next < p.compacted || w.next == p.from {
			s.cancelCompacted(w, p.compacted)
		}
		return
	case len(responses) > 0 && s.isFull():
		f.detach(w)
		return
	}

	w.next = max(w.next, p.next)
	for i, r := range responses {
		// Some clients resume a watch after the revision in the last header, so a header must not cover events that are still
		// to be sent. Fragments count as one response.
		r.Header = f.header(r.Events[len(r.Events)-1].Kv.ModRevision)
		if i == len(responses)-1 || r.Fragment {
			r.Header = f.header(p.next - 1)
		}
		s.enqueue(r.WatchResponse, r.size)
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
	w.attached = true
	f.attached[w] = struct{}{}
	f.joining[w] = struct{}{}

	f.needed.Ring()
	f.due.Ring()
}

// detach makes the watch's own stream responsible for fetching its events. f.mu must be held.
func (f *feed) detach(w *watch) {
	f.forget(w)
	w.stream.behind[w] = struct{}{}
	w.stream.lagging.Ring()
}

// forget removes a watch from the feed, if it is attached. f.mu must be held.
func (f *feed) forget(w *watch) {
	if w.indexed {
		f.index.remove(w)
	}
	if w.attached {
		delete(f.attached, w)
		delete(f.joining, w)
		w.attached = false
		w.indexed = false
		f.removed++
	}
}

// setAside moves the watches that a partial page concerns from the feed, and from joining, to aside. It narrows the
// filter to the other watches for which the page was fetched, and returns the first revision that they need.
func (f *feed) setAside(p *page, joining, aside watchSet) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()

	remaining := watchSet{}
	for w := range f.attached {
		_, joins := joining[w]
		switch {
		case !joins && !w.indexed: // The watch was attached after the page had been requested.
		case !p.concerns(f.filter.widen(w.Span)):
			remaining[w] = struct{}{}
		default:
			w.sync()
			f.forget(w)
			aside[w] = struct{}{}
		}
	}

	maps.DeleteFunc(joining, func(w *watch, _ struct{}) bool { return !w.attached })
	f.rebuildFilter(remaining)
	return f.firstNeeded(joining)
}

// serveAside serves watches that were set aside, until each has ended or is back with the feed or its own stream.
func (f *feed) serveAside(ctx context.Context, aside watchSet) {
	for len(aside) > 0 && ctx.Err() == nil {
		f.servePage(ctx, f.head.Load(), aside, fetchOptions{bulk: true})
	}
}

// catchUp serves the detached watches of a stream until ctx ends.
func (f *feed) catchUp(ctx context.Context, s *watchStream) {
	for await(ctx, s.lagging) {
		f.mu.Lock()
		behind := maps.Clone(s.behind)
		full := s.isFull()
		f.mu.Unlock()
		if len(behind) == 0 || full { // The writer rings again when it has emptied the queue.
			continue
		}

		f.servePage(ctx, 0, behind, fetchOptions{})
		s.lagging.Ring()
	}
}

// servePage fetches the next page for watches that no other goroutine serves. It leaves only those in the set for which
// neither the feed nor their stream is responsible afterwards.
func (f *feed) servePage(ctx context.Context, batch uint64, watches watchSet, options fetchOptions) {
	ctx, cancel := f.whileNeeded(ctx, watches)
	defer cancel()
	if len(watches) == 0 {
		return
	}

	list := slices.Collect(maps.Keys(watches))
	wanted := filter{}
	wanted.add(watches)

	f.mu.Lock()
	if len(list) == 1 && list[0].fragment && f.queued < maxAllQueuedBytes {
		options.minBytes = fragmentedBytes
	}
	f.mu.Unlock()

	if wait.Send(ctx, f.catchingUp, struct{}{}) != nil {
		return
	}
	p, err := f.store.fetch(ctx, batch, op.Position{Revision: firstNeeded(watches)}, wanted, options)
	<-f.catchingUp
	if err != nil {
		f.handleFailure(ctx, watches, err)
		if !isTemporary(err) {
			clear(watches)
		}
		return
	}

	for _, w := range list {
		responses := p.responsesFor(w) // This can be slow, so do it outside the mutex.

		f.mu.Lock()
		w.onEnd = nil
		f.advance(w, p, responses)
		w.stream.reportProgress()
		if _, behind := w.stream.behind[w]; behind || w.attached || w.ended {
			delete(watches, w)
		}
		f.mu.Unlock()
	}
}

// whileNeeded removes the watches that have ended from the set, and returns a context that ends with the last of the
// others. A large revision can take minutes to fetch, during which it occupies the link and a place in f.catchingUp.
func (f *feed) whileNeeded(ctx context.Context, watches watchSet) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()

	maps.DeleteFunc(watches, func(w *watch, _ struct{}) bool { return w.ended })
	remaining := len(watches)
	onEnd := func() {
		remaining--
		if remaining == 0 {
			cancel()
		}
	}
	for w := range watches {
		w.onEnd = onEnd
	}
	return ctx, cancel
}
