package feed

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"
)

const (
	// maxRuns limits the runs of one hub that have a stream to every replica. A connection carries at most 256 streams.
	maxRuns = 32
	// askingRunsPerVoter limits the runs that ask for signed pages, each of which has a call open at one of the voters.
	askingRunsPerVoter = 128
	// recentBytes is the size of the pages that a run keeps for those of its followers that are a little behind.
	recentBytes = 2 << 20
	// recentAskedBytes is the same for a run that asks for signed pages, of which there can be many more.
	recentAskedBytes = 64 << 10
	// crowdedPause is how long a follower waits if all runs are in use, and none of them is at its position.
	crowdedPause = 50 * time.Millisecond
)

// A Hub serves any number of followers from a bounded number of streams.
//
// Followers at about the same position share a run: one set of streams, and the last few pages that they have
// confirmed. A run has no goroutine of its own. Whichever follower first needs its next page pulls it, so nothing is
// fetched that nobody is ready for. A follower that falls behind its run starts another, and rejoins the older run when
// it has caught up.
//
// A follower of a narrow selection gets its pages by the cheapest route that works and has room; see follower.route.
//
// A Hub is safe for concurrent use. mu guards the list of runs and their fields, but is not held during a pull.
type Hub struct {
	ctx    context.Context //nolint:containedctx // the streams outlive the calls that open them
	src    Source
	closed error // closed is what followers get once ctx has ended.

	mu      sync.Mutex
	runs    []*run // runs is ordered by age, oldest first.
	heads   *headWatch
	term    term
	mayAsk  int // mayAsk is the number of runs that may ask for signed pages.
	streams sync.WaitGroup
}

// A run follows one feed from some position on.
type run struct {
	route  route
	puller pageSource
	recent []Page   // recent holds the last confirmed pages of this term, which are consecutive and stop at end.
	bytes  int      // bytes is their total size.
	end    Position // end is the first position that has not been confirmed.
	users  int
	pulled time.Time     // pulled is when the last pull ended.
	busy   chan struct{} // busy is nil unless a follower is pulling, and is closed when that pull ends.
}

// A route says which entries a run gets, and how.
type route struct {
	kind   Kind
	prefix string
	asks   bool // asks is set if the run asks one replica at a time, instead of comparing streams from all of them.
}

// A pageSource gets the confirmed pages of a run. Only one goroutine at a time may use it.
type pageSource interface {
	// next waits for the next page. After an error, it may be called again.
	next(ctx context.Context) (Page, error)
	// term returns the term in which the last page was requested.
	term() uint64
	close()
}

// NewHub returns a hub that works until ctx ends. From then on, its followers end with the error closed.
func NewHub(ctx context.Context, src Source, closed error) *Hub {
	return &Hub{ctx: ctx, src: src, closed: closed}
}

// Wait waits for the hub's goroutines, once its context has ended.
func (h *Hub) Wait() {
	h.mu.Lock() // Any call of start has either finished, or will see that the context has ended.
	h.runs = nil
	h.mu.Unlock()
	h.streams.Wait()
}

// start runs f on a new goroutine, unless the hub's context has ended. The caller must not hold h.mu.
func (h *Hub) start(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ctx.Err() == nil {
		h.streams.Go(f)
	}
}

// gapDelay is how long a gap is held back, so that any gaps immediately after it can be merged with it.
const gapDelay = 250 * time.Millisecond

// Pages yields consecutive confirmed pages of a feed, from the given position on. It ends only after an error.
func (h *Hub) Pages(ctx context.Context, kind Kind, from Position) iter.Seq2[Page, error] {
	return h.Resume(ctx, kind, Cursor{Position: from})
}

// Resume is like Pages for a cursor. Both end with ErrOtherHistory if the cluster has dropped or changed a batch that
// the follower has seen.
func (h *Hub) Resume(ctx context.Context, kind Kind, from Cursor) iter.Seq2[Page, error] {
	return h.Select(ctx, Selection{Kind: kind}, from)
}

// Select is like Resume for a part of a feed.
func (h *Hub) Select(ctx context.Context, s Selection, from Cursor) iter.Seq2[Page, error] {
	return func(yield func(Page, error) bool) {
		f := follower{hub: h, Selection: s, at: from.Start(), stamp: from.Stamp}
		defer func() {
			h.mu.Lock()
			defer h.mu.Unlock()
			f.join(nil)
		}()
		for {
			page, err := f.nextInHistory(ctx)
			if !yield(page.WithPrefix(s.Kind, s.Prefix), err) || err != nil {
				return
			}
		}
	}
}

// A follower is the state of one call of Select.
type follower struct {
	Selection
	hub *Hub
	at  Position
	due Position // due is the last position that execution was found to have reached.
	run *run     // run is the run that served it last, or nil.

	asksFrom time.Time // asksFrom is when it may try signed pages again.

	stamp   Stamp  // stamp completes at to a cursor.
	located uint64 // located is the term in which that cursor was last found to be in the history, or 0.
	served  uint64 // served is the term of the page that next has last returned.
}

// skipGaps moves past any further gaps that follow immediately, and returns the new position.
func (f *follower) skipGaps(ctx context.Context) Position {
	ctx, cancel := context.WithTimeout(ctx, gapDelay)
	defer cancel()
	for {
		at := f.at
		page, err := f.next(ctx)
		if err != nil || !page.Gap || f.served != f.located {
			f.at = at // The run still has the page, and any error will recur.
			return at
		}
	}
}

// next returns the page at the follower's position, and moves on.
func (f *follower) next(ctx context.Context) (Page, error) {
	h := f.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	for {
		if h.ctx.Err() != nil {
			return Page{}, h.closed
		}
		if err := ctx.Err(); err != nil {
			return Page{}, err
		}
		way := f.route()
		r := h.runAt(way, f.at)
		early := r == nil && !way.asks && h.count(false) >= maxRuns/2 && f.due != f.at
		if r == nil && !early {
			r = h.startRun(way, f)
		}
		f.join(r)
		switch {
		case early:
			if err := f.awaitDue(ctx); err != nil {
				return Page{}, err
			}
		case r == nil:
			h.await(ctx, nil, time.After(crowdedPause))
		case f.at.Before(r.end):
			page := r.pageAt(f.at)
			f.at = page.Next
			f.served = h.term.number
			return page, nil
		case r.busy != nil:
			h.await(ctx, r.busy, nil)
		default:
			if err := h.pull(ctx, r); err != nil && !f.fallsBack(err) {
				return Page{}, err
			}
		}
	}
}

// route returns the follower's way to its next page. Signed pages carry each entry only once. Streams carry it once
// for each voter, but they also work without keys and across gaps. If there is no room for either, the follower shares
// the streams of the whole feed, which any number of followers can do.
func (f *follower) route() route {
	h := f.hub
	asking := route{kind: f.Kind, prefix: f.Prefix, asks: true}
	streaming := route{kind: f.Kind, prefix: f.Prefix}
	mayAsk := f.IsNarrow() && !time.Now().Before(f.asksFrom)

	switch {
	case mayAsk && (h.runAt(asking, f.at) != nil || h.count(true) < h.mayAsk):
		return asking
	case h.runAt(streaming, f.at) != nil || h.count(false) < maxRuns/2:
		return streaming
	}
	return route{kind: f.Kind}
}

// fallsBack reports whether an error only means that the follower has to use streams for a while.
func (f *follower) fallsBack(err error) bool {
	if !errors.Is(err, errUnproved) {
		return false
	}

	f.asksFrom = time.Now().Add(askAgainAfter)
	if errors.Is(err, ErrOtherHistory) { // The run's cursor need not be this follower's.
		f.located = 0
	}
	return true
}

// count returns the number of runs that ask for signed pages, or of those that do not.
func (h *Hub) count(asks bool) (n int) {
	for _, r := range h.runs {
		if r.route.asks == asks {
			n++
		}
	}
	return n
}

// awaitDue releases the hub's mutex until execution has reached the follower's position. Followers that wait for
// distant positions would otherwise occupy all the runs indefinitely.
func (f *follower) awaitDue(ctx context.Context) error {
	f.hub.mu.Unlock()
	defer f.hub.mu.Lock()
	before := f.at.Batch
	if f.at.Index == 0 {
		before--
	}
	_, err := f.hub.AwaitHead(ctx, before)
	if err == nil {
		f.due = f.at
	}
	return err
}

// join makes the follower a user of r, which may be nil, and closes its previous run if no other follower uses it.
func (f *follower) join(r *run) {
	old := f.run
	if r == old {
		return
	}
	f.run = r
	if r != nil {
		r.users++
	}
	if old != nil {
		old.users--
		if old.users == 0 {
			f.hub.remove(old)
		}
	}
}

// runAt returns the oldest run that has, or is about to get, the page at a position, or nil.
func (h *Hub) runAt(way route, at Position) *run {
	for _, r := range h.runs {
		if r.route == way && (at == r.end || (len(r.recent) > 0 && at.Before(r.end) && !at.Before(r.recent[0].From))) {
			return r
		}
	}
	return nil
}

// startRun starts a run at a follower's position. It returns nil if there is no room for another run.
func (h *Hub) startRun(way route, f *follower) *run {
	r := &run{route: way, end: f.at}
	selected := Selection{Kind: way.kind, Prefix: way.prefix, Awaited: f.Awaited}
	switch {
	case way.asks:
		r.puller = &asker{hub: h, selected: selected, at: Cursor{Position: f.at, Stamp: f.stamp}}
	case h.makeRoom():
		r.puller = newPuller(h, selected, f.at)
	default:
		return nil
	}

	h.runs = append(h.runs, r)
	return r
}

// makeRoom reports whether there is room for another run with streams, if need be in place of an idle one.
func (h *Hub) makeRoom() bool {
	if h.count(false) < maxRuns {
		return true
	}

	var idlest *run
	for _, r := range h.runs {
		idle := !r.route.asks && r.busy == nil
		if idle && (idlest == nil || r.pulled.Before(idlest.pulled)) {
			idlest = r
		}
	}
	if idlest != nil {
		h.remove(idlest) // Its followers start another run when they next need one.
	}
	return idlest != nil
}

// remove closes a run that is not being pulled.
func (h *Hub) remove(r *run) {
	r.puller.close()
	r.recent = nil
	h.runs = slices.DeleteFunc(h.runs, func(o *run) bool { return o == r })
}

// await releases h.mu until one of the channels is ready, or ctx or the hub's context ends.
func (h *Hub) await(ctx context.Context, signal <-chan struct{}, timeout <-chan time.Time) {
	h.mu.Unlock()
	defer h.mu.Lock()
	select {
	case <-signal:
	case <-timeout:
	case <-ctx.Done():
	case <-h.ctx.Done():
	}
}

// pull adds the next page to a run. It releases h.mu while it waits for the replicas.
func (h *Hub) pull(ctx context.Context, r *run) error {
	r.busy = make(chan struct{})
	h.mu.Unlock()
	page, err := r.puller.next(ctx)
	h.mu.Lock()

	close(r.busy)
	r.busy = nil
	r.pulled = time.Now()
	if err != nil {
		return err
	}

	if r.puller.term() != h.term.number {
		h.remove(r) // Its followers start another run, and get the page again.
		return nil
	}

	r.recent = append(r.recent, page)
	r.bytes += page.Bytes()
	r.end = page.Next

	for len(r.recent) > 1 && (r.bytes > recentBytes || (r.route.asks && r.bytes > recentAskedBytes)) {
		r.bytes -= r.recent[0].Bytes()
		r.recent[0] = Page{}
		r.recent = r.recent[1:]
	}
	return nil
}

// pageAt returns the rest of the recent page that covers a position.
func (r *run) pageAt(at Position) Page {
	i, found := slices.BinarySearchFunc(r.recent, at, func(p Page, at Position) int { return p.From.Compare(at) })
	if !found {
		i--
	}
	return r.recent[i].Since(at)
}
