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

	var measured atomic.Bool
	var running sync.WaitGroup
	workers := make([]*worker, l.InFlight)
	for i := range workers {
		w := &worker{
			call:   callers[i%len(callers)],
			random: rand.New(rand.NewPCG(uint64(l.Seed), uint64(i))),
			errors: map[string]int{},
		}
		w.value = w.letters(valueBytes)
		workers[i] = w
		running.Go(func() { w.run(ctx, &measured) })
	}

	time.Sleep(l.Warmup)
	before, err1 := cpuTime(l.Processes)
	measured.Store(true)
	since := time.Now()
	time.Sleep(l.Duration)
	measured.Store(false)
	took := time.Since(since)
	after, err2 := cpuTime(l.Processes)

	cancel()
	running.Wait()
	return summarize(workers, took, after-before), errors.Join(err1, err2)
}

// cpuTime returns the CPU time that this process and the given ones have used so far.
func cpuTime(pids []int) (time.Duration, error) {
	var own syscall.Rusage
	errs := syscall.Getrusage(syscall.RUSAGE_SELF, &own)
	sum := time.Duration(own.Utime.Nano() + own.Stime.Nano())
	for _, pid := range pids {
		used, _, err := cluster.Usage(pid)
		sum += used
		errs = errors.Join(errs, err)
	}
	return sum, errs
}

// A worker keeps one request in flight.
type worker struct {
	call      caller
	random    *rand.Rand
	value     string
	latencies []time.Duration
	errors    map[string]int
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
		err := w.call(ctx, key(w.random.IntN(keyCount)), w.value)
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
	}
}

// summarize adds up the workers' measurements.
func summarize(workers []*worker, took, used time.Duration) *figures {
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
	f.Throughput = float64(len(all)) / took.Seconds()
	f.Latency.P50 = quantile(all, 0.5)
	f.Latency.P99 = quantile(all, 0.99)
	f.CPU.Total = microseconds(used) / float64(len(all))
	return f
}

// quantile returns the q-quantile of the sorted latencies by the nearest-rank method, in microseconds.
func quantile(sorted []time.Duration, q float64) float64 {
	return microseconds(sorted[max(0, int(math.Ceil(q*float64(len(sorted))))-1)])
}
