package bench

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/schollz/progressbar/v3"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cmd/cli"
)

const (
	// shards is the number of histograms that the clients share; each takes 200 KB.
	shards = 8
	// maxLatency is the largest latency that the histograms can record, in microseconds.
	maxLatency = int64(10 * time.Minute / time.Microsecond)
	// drainTimeout bounds the wait for requests in flight at the end.
	drainTimeout = 5 * time.Second
	// maxErrorTexts is the maximum number of distinct error messages that a shard counts separately.
	maxErrorTexts = 16
)

// A load is a set of clients that keep requests in flight.
type load struct {
	o       *Options
	ctx     context.Context         // ctx is the context of all requests.
	stop    context.CancelCauseFunc // stop ends the load. Its cause is the error that wait returns.
	clients []*pbftclient.Client
	workers []*worker
	shards  [shards]shard
	wg      sync.WaitGroup
}

// figures holds the measurements of a load.
type figures struct {
	latency *hdrhistogram.Histogram // latencies of the successful requests, in microseconds
	errors  map[string]uint64       // number of failed requests, by error message
}

func newFigures() figures {
	return figures{latency: hdrhistogram.New(1, maxLatency, 3), errors: map[string]uint64{}}
}

// shard holds the measurements of a subset of the clients, so that they do not all contend for one lock.
type shard struct {
	mu sync.Mutex
	figures
}

// newLoad creates the clients. The caller must close the load even if newLoad returns an error.
func newLoad(ctx context.Context, o *Options, c Cluster) (*load, error) {
	l := &load{o: o}
	l.ctx, l.stop = context.WithCancelCause(ctx)
	l.reset()
	for i := range o.connections {
		client, err := c.NewClient(i)
		if err != nil {
			return l, err
		}
		l.clients = append(l.clients, client)
	}
	for i, id := range o.ClientIDs(c.IDPrefix(ctx)) {
		s, err := l.clients[i%len(l.clients)].Session(id)
		if err != nil {
			return l, err
		}
		l.workers = append(l.workers, newWorker(l, s, i))
	}
	return l, nil
}

// begin makes all clients send their requests.
func (l *load) begin(at time.Time) {
	for _, x := range l.workers {
		l.wg.Go(func() { x.run(at) })
	}
}

// wait runs the load for d, unless it is stopped.
func (l *load) wait(d time.Duration, bar *progressbar.ProgressBar) error {
	end := time.After(d)
	step := time.NewTicker(progressStep)
	defer step.Stop()
	for {
		select {
		case <-l.ctx.Done():
			return context.Cause(l.ctx)
		case <-step.C:
			_ = bar.Add64(progressStep.Milliseconds()) // An error here does not affect the benchmark.
		case <-end:
			return nil
		}
	}
}

// close ends the load. It waits for requests in flight, unless ctx has ended.
func (l *load) close(ctx context.Context) {
	l.stop(nil)
	drained := make(chan struct{})
	go func() { l.wg.Wait(); close(drained) }()
	select {
	case <-drained:
	case <-time.After(drainTimeout):
	case <-ctx.Done():
	}
	for _, c := range l.clients {
		_ = c.Close() // This ends the remaining requests.
	}
	<-drained
}

// reset discards the measurements taken so far.
func (l *load) reset() {
	for i := range l.shards {
		s := &l.shards[i]
		s.mu.Lock()
		s.figures = newFigures()
		s.mu.Unlock()
	}
}

// figures returns the measurements since the last reset.
func (l *load) figures() figures {
	sum := newFigures()
	for i := range l.shards {
		s := &l.shards[i]
		s.mu.Lock()
		sum.latency.Merge(s.latency)
		for text, n := range s.errors {
			sum.errors[text] += n
		}
		s.mu.Unlock()
	}
	return sum
}

// record records the outcome of a request that took d.
func (s *shard) record(d time.Duration, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		_ = s.latency.RecordValue(min(max(d.Microseconds(), 1), maxLatency)) // The value is within range.
		return
	}
	text := err.Error()
	if s.errors[text] == 0 && len(s.errors) >= maxErrorTexts {
		text = "other errors"
	}
	s.errors[text]++
}

// progressStep is the interval at which the bar is updated.
const progressStep = 100 * time.Millisecond

// newProgress returns a progress bar that counts up to total. It is visible only if w is a terminal.
func newProgress(w io.Writer, title string, total int64) *progressbar.ProgressBar {
	return progressbar.NewOptions64(total,
		progressbar.OptionSetWriter(w), progressbar.OptionSetVisibility(cli.IsTerminal(w)),
		progressbar.OptionSetDescription(title), progressbar.OptionSetWidth(40),
		progressbar.OptionClearOnFinish(), progressbar.OptionSetElapsedTime(false))
}
