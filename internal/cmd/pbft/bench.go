package pbft

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"runtime/debug"
	"time"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/internal/cmd/cli"
)

// Defaults and limits of the benchmark.
const (
	// perClient is the default number of requests in flight per client id. A client id has a window of 1024 numbers, and
	// using only half of it keeps one late reply from stalling the client.
	perClient        = 512
	closedInFlight   = 100
	openInFlight     = 10_000
	maxBenchClients  = 10_000 // the number of clients that replicas remember by default
	maxOutstanding   = 1_000_000
	maxBenchRate     = 10_000_000
	maxOperationSize = 16 << 20

	// benchGCPercent is the GOGC value during a benchmark. The load generator's heap is only a few MB, so with the default
	// it would be collected ten times a second, adding a few milliseconds of latency each time.
	benchGCPercent = 800
)

// benchOptions holds the flags of the bench command. --outstanding and --rate accept lists. Each point of a series gets
// its own copy of the options, in which outstanding and rate hold that point's values.
type benchOptions struct {
	outstandings list[int]
	rates        list[float64]
	sizeGiven    bool
	keysGiven    bool

	outstanding int
	clients     int
	connections int
	rate        float64
	workload    string
	keys        int
	size        int
	seed        uint64
	duration    time.Duration
	warmup      time.Duration
	json        string
	plot        string
	micro       *micro // nil unless the workload is a micro-benchmark
}

func (o *benchOptions) define(fs *pflag.FlagSet) {
	fs.SortFlags = false
	fs.Func("outstanding", fmt.Sprintf("requests in flight, of all clients together (default %d; "+
		"with --rate at most so many, %d); a `LIST` such as 1,10,100 is a series", closedInFlight, openInFlight),
		o.outstandings.set("whole number", maxOutstanding, parseCount))
	fs.IntVar(&o.clients, "clients", 0,
		fmt.Sprintf("client ids to share them (default: outstanding / %d, rounded up)", perClient))
	fs.IntVar(&o.connections, "connections", 1, "Go clients, each with its own connections, to share the client ids")
	fs.Func("rate", "requests per second, latency counted from the intended time; 0: as fast as answers come; "+
		"a `LIST` such as 100,1000 is a series", o.rates.set("number", maxBenchRate, parseRate))
	fs.StringVar(&o.workload, "workload", "log", "kv-put, kv-get (without ordering), kv-mixed (half get, half put, "+
		"all ordered), log, or KB of an operation and of its result as the PBFT paper has them: 0/0, 4/0 or 0/4")
	fs.IntVar(&o.keys, "keys", 100_000, "different keys of the kv workloads")
	fs.IntVar(&o.size, "size", 64, "bytes of an operation that writes, not of 0/0, 4/0 and 0/4")
	fs.Uint64Var(&o.seed, "seed", 1, "what the operations are made from")
	fs.DurationVar(&o.duration, "duration", 10*time.Second, "length of the measured part, of each point of a series")
	fs.DurationVar(&o.warmup, "warmup", 2*time.Second, "length of the part before it, of each point too")
	fs.StringVar(&o.json, "json", "",
		"write the figures to this `FILE`, too, an array if it is a series; - is standard output, and no table")
	fs.StringVar(&o.plot, "plot", "", "draw throughput against latency of a series to this `FILE`, as SVG")
}

func (p *program) benchCommand() *cobra.Command {
	var o benchOptions
	var points []*benchOptions
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Measure throughput, latency and CPU per request",
		Long: `bench submits operations for a while and prints throughput, latency, and the CPU
time that a request costs here and at the replicas (every process counted once,
as the replicas' status tells). A fixed number of requests in flight (closed
loop) measures capacity; --rate (open loop) measures latency under a given load,
counted from the time at which each request should have been sent.

A list in --outstanding or in --rate is a series of loads: each is warmed up and
measured on the same cluster, one after the other, and gives one line. Each has
client ids of its own, unless clients have keys: then all points and runs reuse
the same ids. The memory of a later point is the peak of all before it.

The workloads 0/0, 4/0 and 0/4 are the micro-benchmarks of the PBFT paper. Each
client has one key: 0/0 puts a byte, 4/0 is a put of 4096 bytes in all, and 0/4
gets a value of 4096 bytes, which is put before the load starts and needs
state_machine: kv. A result of another size counts as an error.

Exit codes: 0 measured, 1 no request was answered or no replica, 3 refused; the
others as "` + p.names.Self + ` --help" has them.`,
		Args: cli.Args(0, 0, "no argument"),
		PreRunE: func(cmd *cobra.Command, _ []string) (err error) {
			o.sizeGiven, o.keysGiven = cmd.Flags().Changed("size"), cmd.Flags().Changed("keys")
			if points, err = o.points(); err != nil {
				return cli.Misused(err)
			}
			return nil
		},
		RunE: p.withCluster(func(ctx context.Context, c *cluster, _ []string) error { return p.bench(ctx, c, points) }),
	}
	o.define(cmd.Flags())
	return cmd
}

// complete sets defaults that depend on other flags, and validates the flags of one
// point.
func (o *benchOptions) complete() error {
	if _, known := workloads[o.workload]; !known {
		return fmt.Errorf("--workload is %q, allowed are kv-put, kv-get, kv-mixed, log, 0/0, 4/0 and 0/4", o.workload)
	}
	if err := o.completeMicro(); err != nil {
		return err
	}
	if o.outstanding == 0 {
		o.outstanding = closedInFlight
		if o.rate > 0 {
			o.outstanding = openInFlight
		}
	}
	if o.clients == 0 {
		o.clients = max((o.outstanding+perClient-1)/perClient, o.connections)
	}
	for _, x := range []struct {
		flag        string
		value       int
		least, most int
		why         string
	}{
		{"outstanding", o.outstanding, 1, maxOutstanding, ""},
		{"clients", o.clients, 1, min(o.outstanding, maxBenchClients), " (each has at least one request in flight)"},
		{"connections", o.connections, 1, o.clients, " (each has at least one client)"},
		{"keys", o.keys, 1, 1_000_000_000, ""},
		{"size", o.size, o.smallest(), maxOperationSize, " (" + o.workload + ")"},
	} {
		if x.value < x.least || x.value > x.most {
			return fmt.Errorf("--%s is %d, allowed are %d to %d%s", x.flag, x.value, x.least, x.most, x.why)
		}
	}
	switch {
	case !(o.rate >= 0 && o.rate <= maxBenchRate): // Written this way, the condition also rejects NaN.
		return fmt.Errorf("--rate is %v, allowed are 0 to %d", o.rate, maxBenchRate)
	case o.duration <= 0:
		return fmt.Errorf("--duration is %v, allowed is more than 0", o.duration)
	case o.warmup < 0:
		return fmt.Errorf("--warmup is %v, allowed are 0 and more", o.warmup)
	}
	return nil
}

func (p *program) bench(ctx context.Context, c *cluster, points []*benchOptions) error {
	if os.Getenv("GOGC") == "" {
		defer debug.SetGCPercent(debug.SetGCPercent(benchGCPercent))
	}
	out, err := p.openResults(points)
	if err != nil {
		return err
	}
	defer out.close()
	before := askAll(ctx, c, getStatus)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err := points[0].suits(before); err != nil {
		return err
	}
	for _, point := range points {
		if err = p.benchPoint(ctx, point, c, out); err != nil {
			break // The points measured so far are still reported.
		}
	}
	return cmp.Or(err, out.end())
}

// benchPoint measures and reports one load.
func (p *program) benchPoint(ctx context.Context, o *benchOptions, c *cluster, out *results) error {
	load, err := newLoad(ctx, o, c)
	defer load.close(ctx)
	if err != nil {
		return err
	}
	if err := load.prepare(ctx); err != nil {
		return err
	}
	bar := newProgress(p.stderr, out.next(), o.warmup+o.duration)
	r, err := measure(ctx, o, c, load, bar)
	_ = bar.Finish()
	if r == nil {
		return err
	}
	if e := out.add(r); e != nil || err != nil {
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
	ctx context.Context, o *benchOptions, c *cluster, load *load, bar *progressbar.ProgressBar,
) (*report, error) {
	load.start(time.Now())
	if err := load.wait(o.warmup, bar); err != nil {
		return nil, err
	}
	begin := takeUsage(ctx, c)
	load.reset()
	since := time.Now()
	err := load.wait(o.duration, bar)
	took := time.Since(since)
	figures := load.figures()
	if err != nil && (ctx.Err() == nil || figures.latency.TotalCount() == 0) {
		return nil, err
	}
	end := takeUsage(context.WithoutCancel(ctx), c)
	return newReport(o, c, &figures, took, begin, end), err
}
