//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// targetLoad is a load together with the system that it is sent to.
type targetLoad struct {
	load
	target
}

const (
	// gcPercent makes the load generator collect garbage as rarely as "pbft bench" does. With a heap of only a few MB, it
	// would otherwise collect ten times a second, and each collection would add to the latencies.
	gcPercent = 800
	// errorPause keeps a request that fails immediately from being retried at full speed.
	errorPause = 10 * time.Millisecond
)

// runLoad sends a load to a target, and prints the figures as "pbft bench --json -" does.
func runLoad(arg string) error {
	var l targetLoad
	if err := json.Unmarshal([]byte(arg), &l); err != nil {
		return err
	}
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	f, err := l.run()
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(f)
}

// run keeps l.InFlight requests in flight, and measures those that are answered between the end of the warm-up and the
// end of the load.
func (l *targetLoad) run() (*figures, error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	callers, err := l.dial(ctx)
	if err != nil {
		return nil, err
	}

	workers := make([]*worker, l.InFlight)
	for i := range workers {
		workers[i] = newWorker(callers[i%len(callers)], l.shape, l.Seed, i)
	}

	used, err := l.drive(ctx, workers)
	return summarize(workers, used), err
}

// usage is the time that a load has taken.
type usage struct {
	elapsed time.Duration
	total   time.Duration // total is the CPU time of the system's processes and the load generator.
	nodes   time.Duration // nodes is the CPU time of all replicas, or of all nodes of the other system.
	primary time.Duration // primary is the CPU time of the primary, or of etcd's leader.
	proxy   time.Duration // proxy is the CPU time of the proxy, if there is one.
}

// drive runs the workers through the warm-up and the load, and returns the usage of the latter.
func (l *targetLoad) drive(ctx context.Context, workers []*worker) (usage, error) {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var measured atomic.Bool
	for _, w := range workers {
		running.Go(func() { w.run(ctx, &measured) })
	}
	if err := cluster.Sleep(ctx, l.Warmup); err != nil {
		return usage{}, err
	}

	measured.Store(true)
	defer measured.Store(false)
	return l.usageDuring(func() error { return cluster.Sleep(ctx, l.Duration) })
}

// usageDuring returns the time that the load generator and the target's processes take while f runs.
func (t *target) usageDuring(f func() error) (usage, error) {
	before, err := t.cpuTime()
	if err != nil {
		return usage{}, err
	}

	since := time.Now()
	if err := f(); err != nil {
		return usage{}, err
	}

	after, err := t.cpuTime()
	return usage{
		elapsed: time.Since(since),
		total:   after.total - before.total,
		nodes:   after.nodes - before.nodes,
		primary: after.primary - before.primary,
		proxy:   after.proxy - before.proxy,
	}, err
}

// cpuTime returns the CPU time that the load generator and the target's processes have used so far.
func (t *target) cpuTime() (usage, error) {
	generator, errs := t.generatorTime()
	sum := usage{total: generator}

	for i, pid := range t.Processes {
		used, _, err := cluster.Usage(pid)
		errs = errors.Join(errs, err)

		sum.total += used
		if pid == t.Proxy {
			sum.proxy = used
		} else {
			sum.nodes += used
		}
		if i == t.Primary {
			sum.primary = used
		}
	}
	return sum, errs
}

// generatorTime returns the CPU time that the load generator has used so far.
func (t *target) generatorTime() (time.Duration, error) {
	if t.Generators == nil {
		var own, commands syscall.Rusage
		err := errors.Join(
			syscall.Getrusage(syscall.RUSAGE_SELF, &own), syscall.Getrusage(syscall.RUSAGE_CHILDREN, &commands))
		return time.Duration(own.Utime.Nano() + own.Stime.Nano() + commands.Utime.Nano() + commands.Stime.Nano()), err
	}

	var sum time.Duration
	for _, pid := range t.Generators {
		used, _, err := cluster.Usage(pid)
		if err != nil {
			return 0, err
		}
		sum += used
	}
	return sum, nil
}

// A worker keeps one request in flight.
type worker struct {
	call      caller
	pause     time.Duration // pause is the time between an answer and the next request.
	random    *rand.Rand
	keys      int
	value     string
	latencies []time.Duration
	errors    map[string]int
}

func newWorker(call caller, s shape, seed, index int) *worker {
	keys, bytes := s.size()
	w := &worker{
		call: call, random: rand.New(rand.NewPCG(uint64(seed), uint64(index))), keys: keys, errors: map[string]int{},
	}
	w.value = w.letters(bytes)
	return w
}

func (w *worker) letters(n int) string {
	const all = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ-_"
	var b strings.Builder
	for range n {
		b.WriteByte(all[w.random.IntN(len(all))])
	}
	return b.String()
}

func (w *worker) run(ctx context.Context, measured *atomic.Bool) {
	for ctx.Err() == nil {
		since := time.Now()
		err := w.call(ctx, key(w.random.IntN(w.keys)), w.value)
		took := time.Since(since)
		switch {
		case !measured.Load():
		case err == nil:
			w.latencies = append(w.latencies, took)
		default:
			w.errors[err.Error()]++
		}
		if err != nil && ctx.Err() == nil {
			time.Sleep(errorPause)
		}
		time.Sleep(w.pause)
	}
}

// summarize adds up the workers' measurements.
func summarize(workers []*worker, used usage) *figures {
	f := &figures{ErrorTexts: map[string]int{}}
	var all []time.Duration
	for _, w := range workers {
		all = append(all, w.latencies...)
		for text, n := range w.errors {
			f.ErrorTexts[text] += n
			f.Errors += n
		}
	}
	f.Requests = uint64(len(all))
	if f.Requests == 0 {
		return f
	}
	slices.Sort(all)
	f.Throughput = float64(len(all)) / used.elapsed.Seconds()
	for _, took := range all {
		f.Latency.Mean += microseconds(took) / float64(len(all))
	}
	f.Latency.P50 = quantile(all, 0.5)
	f.Latency.P99 = quantile(all, 0.99)
	f.CPU.Total = microseconds(used.total) / float64(len(all))
	f.CPU.Replicas = microseconds(used.nodes) / float64(len(all))
	f.CPU.Primary = microseconds(used.primary) / float64(len(all))
	f.CPU.Proxy = microseconds(used.proxy) / float64(len(all))
	return f
}

// quantile returns the q-quantile of the sorted latencies by the nearest-rank method, in microseconds.
func quantile(sorted []time.Duration, q float64) float64 {
	return microseconds(sorted[max(0, int(math.Ceil(q*float64(len(sorted))))-1)])
}
