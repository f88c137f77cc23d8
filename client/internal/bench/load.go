package bench

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/schollz/progressbar/v3"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cli"
)

// drainTimeout bounds the wait for requests in flight at the end.
const drainTimeout = 5 * time.Second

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

// close ends the load. It waits for requests in flight, unless ctx has ended. Further calls do nothing.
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
	l.clients = nil
	<-drained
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
