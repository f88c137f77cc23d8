// Package bench is the load generator behind pbft bench. It keeps requests in flight, either a fixed number of them or
// at a fixed rate, and reports their throughput, their latency and the CPU time that they cost.
package bench

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"runtime/debug"
	"time"

	"github.com/schollz/progressbar/v3"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// gcPercent is the GOGC value during a benchmark. The load generator's heap is only a few MB, so with the default it
// would be collected ten times a second, adding a few milliseconds of latency each time.
const gcPercent = 800

// A Cluster is the target of a benchmark.
type Cluster interface {
	// NewClient creates client number i. Each client must have its own connections. The benchmark closes it.
	NewClient(i int) (*pbftclient.Client, error)
	// IDPrefix returns the prefix of the client ids for the next load.
	IDPrefix(ctx context.Context) string
	// Replicas returns the current status of every member.
	Replicas(ctx context.Context) []Replica
}

// A Replica is one member of a cluster.
type Replica struct {
	Host   string
	Status *pbftv1.GetStatusResponse // Status is nil if the replica did not answer.
}

// Run measures all points in order. If a point fails, Run still reports the earlier points.
func (b *Benchmark) Run(ctx context.Context, c Cluster) error {
	if os.Getenv("GOGC") == "" {
		defer debug.SetGCPercent(debug.SetGCPercent(gcPercent))
	}

	for _, point := range b.points {
		if err := b.runPoint(ctx, point, c); err != nil {
			_ = b.end() // The point's error is the one to report.
			return err
		}
	}
	return b.end()
}

// runPoint measures and reports one load.
func (b *Benchmark) runPoint(ctx context.Context, o *Options, c Cluster) error {
	created := time.Now()
	load, err := newLoad(ctx, o, c)
	defer load.close(ctx)
	if err != nil {
		return err
	}
	if err := load.start(b.stderr); err != nil {
		return err
	}
	starting := time.Since(created)

	bar := newProgress(b.stderr, b.next(), (o.warmup + o.duration).Milliseconds())
	r, err := measure(ctx, o, c, load, bar)
	_ = bar.Finish()
	if r == nil {
		return err
	}

	r.StartSeconds = starting.Seconds()
	if e := b.add(r); e != nil || err != nil {
		return cmp.Or(err, e)
	}
	if r.Requests == 0 {
		return fmt.Errorf("no request was answered within %v%s", o.duration, o.inSeries())
	}
	return nil
}

// measure runs the load and returns the results of the period after the warm-up. If it is interrupted, it returns the
// results so far, if any, along with an error.
func measure(
	ctx context.Context, o *Options, c Cluster, load *load, bar *progressbar.ProgressBar,
) (*Report, error) {
	load.begin(time.Now())
	if err := load.wait(o.warmup, bar); err != nil {
		return nil, err
	}

	begin := takeUsage(c.Replicas(ctx))
	load.reset()
	since := time.Now()
	err := load.wait(o.duration, bar)
	took := time.Since(since)
	load.endMeasurement()
	if err != nil && (ctx.Err() == nil || load.figures().answered == 0) {
		return nil, err
	}
	end := takeUsage(c.Replicas(context.WithoutCancel(ctx)))

	// The figures are complete only once the requests in flight have ended.
	load.close(ctx)
	figures := load.figures()
	return newReport(o, &figures, took, begin, end), err
}
