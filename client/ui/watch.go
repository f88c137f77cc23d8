package ui

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/internal/health"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
)

const (
	pollInterval    = 500 * time.Millisecond // pollInterval is the time between two polls of a replica.
	resolveInterval = 2 * time.Second        // resolveInterval is the time between two checks for new members.
	callTimeout     = 10 * time.Second       // callTimeout bounds a call of the Go client.
	keptSamples     = 240                    // keptSamples is the number of points in the charts.
)

// A watcher keeps asking the members for their status. Client.Status waits for all of them, so calling it in a loop
// would let one replica that hangs freeze the page.
type watcher struct {
	mu      sync.Mutex
	view    *clusterview.View // view is a copy that is replaced, never modified.
	polled  map[int]replica
	current bool
	samples []sample
	journal journal
	app     string // app is the application that f+1 voters last named.

	onSeal func() // onSeal, if not nil, is called when the numbers of past batches may have come to mean other batches.
}

// A sample is one point in the charts. A nil value means that fewer than f+1 voters could provide it.
type sample struct {
	Time       time.Time `json:"time"`
	Throughput *float64  `json:"throughput"` // Throughput is in requests per second.
	Latency    *float64  `json:"latency"`    // Latency is in milliseconds.
}

// run watches the cluster until ctx ends. It takes over v, of which w.view must be a copy.
func (w *watcher) run(ctx context.Context, v *clusterview.View) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { wait.Every(ctx, pollInterval, w.record) })
	started := 0
	startPolling := func() {
		for ; started < len(v.Conns); started++ {
			i := started
			wg.Go(func() { wait.Every(ctx, pollInterval, func() { w.poll(ctx, i) }) })
		}
	}
	startPolling()
	wait.Every(ctx, resolveInterval, func() {
		if err := v.ResolveWith(ctx, clusterview.AskTimeout, pollInterval); err != nil {
			v.Unconfirmed = err
		}
		w.adopt(*v)
		startPolling()
	})
}

// adopt replaces the view, and forgets the answers of the replicas that have been replaced or removed.
func (w *watcher) adopt(v clusterview.View) {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.polled, func(i int, _ replica) bool { return i >= len(v.Conns) || v.Conns[i] != w.view.Conns[i] })
	w.view = &v
	w.current = w.current || v.Unconfirmed == nil
}

// poll asks a replica for its status and its trace.
func (w *watcher) poll(ctx context.Context, i int) {
	s := w.snapshot()
	if i >= len(s.view.Conns) {
		return
	}
	x := reading{asked: time.Now(), frontier: s.Executed()}
	var err error
	x.status, err = clusterview.AskOne(ctx, s.view, i, clusterview.GetStatus)
	x.answered = time.Now()
	if err == nil {
		// The status is useful without the trace, which a stuck replica cannot provide.
		brief, cancel := context.WithTimeout(ctx, traceTimeout/2+2*x.answered.Sub(x.asked))
		x.report, _ = clusterview.AskOne(brief, s.view, i, getTrace(&pbftv1.GetTraceRequest{ViewChanges: true}))
		cancel()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	r := replica{readings: w.polled[i].readings, err: err}
	if err == nil {
		r.readings = appendBounded(slices.Clone(r.readings), x, keptReadings)
	}
	if i < len(w.view.Conns) && w.view.Conns[i] == s.view.Conns[i] {
		w.polled[i] = r
	}
}

func (w *watcher) snapshot() *snapshot {
	w.mu.Lock()
	defer w.mu.Unlock()
	return newSnapshot(w.view, maps.Clone(w.polled), w.current)
}

// application returns the name of the cluster's application. It is remembered, because results can arrive before the
// polls have noticed that an outage is over.
func (w *watcher) application() string {
	app, ok := health.Agreed(w.snapshot().Cluster, (*health.Claim).GetStateMachine)

	w.mu.Lock()
	defer w.mu.Unlock()
	if ok {
		w.app = app
	}
	return w.app
}

// record adds a point to the charts, and any news to the journal.
func (w *watcher) record() {
	s := w.snapshot()
	thousandths := func(of func(replica) (uint64, bool)) *float64 {
		v, ok := s.reached(of)
		return optional(float64(v)/1e3, ok)
	}
	point := sample{Time: s.at, Throughput: thousandths(throughput), Latency: thousandths(latency)}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.samples = appendBounded(w.samples, point, keptSamples)
	w.journal.update(s)
	if w.journal.sealed && w.onSeal != nil {
		w.onSeal()
	}
}

// note adds an entry to the journal.
func (w *watcher) note(e entry) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.journal.add(e)
}

func (w *watcher) history() ([]sample, []entry) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return append([]sample{}, w.samples...), append([]entry{}, w.journal.entries...)
}
