// Command explore runs the simulator with many seeds on all processors. It stops after a given number of
// seeds, after a given time, or when a run violates an invariant:
//
//	go run ./server/internal/sim/explore -seeds 20000
//	go run ./server/internal/sim/explore -for 10m -first 1000000
//	go run ./server/internal/sim/explore -seeds 20000 -reads
//
// It shows its progress while it runs, and the combined coverage of all runs at the end. After a violation,
// it prints the command that replays the run and exits with status 1.
package main

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/server/internal/sim"
)

var (
	reads = flag.Bool("reads", false, "run and count only the seeds that have liars and reads without ordering")
	first = flag.Uint64("first", 0, "the first seed")
	seeds = flag.Uint64("seeds", 0, "number of seeds to run (0 means no limit)")
	limit = flag.Duration("for", 0, "how long to run (0 means no limit)")
	twice = flag.Uint64("twice", 64, "check determinism by running every nth seed twice more and comparing the "+
		"traces (0 means never)")
	maxFailures = flag.Int("failures", 1, "stop after this many failures")
	workers     = flag.Int("workers", runtime.GOMAXPROCS(0), "number of seeds that run in parallel")
	ignore      = flag.String("ignore", "", "ignore violations that contain any of these texts, separated by |")
)

func main() {
	flag.Parse()
	debug.SetGCPercent(400) // A run allocates a lot, but retains little.
	if *seeds == 0 && *limit == 0 {
		*seeds = 10_000
	}
	began := time.Now()
	var stop atomic.Bool
	var runs, failures, messages, requests int
	var ticks uint64
	coverage := sim.Coverage{}
	shown := began
	for r := range explore(&stop) {
		runs++
		messages += r.Deliveries
		requests += r.Requests
		ticks += r.Ticks
		coverage.Add(r.Coverage)
		if len(r.Violations) > 0 {
			failures++
			fmt.Printf("\r%s\n", r)
		}
		if r.differs {
			failures++
			fmt.Printf("\rI24: two runs of seed %d differ\nreplay: %s\n", r.Seed, sim.Replay(r.Seed))
		}
		stop.Store(failures >= *maxFailures)
		if time.Since(shown) > time.Second {
			shown = time.Now()
			fmt.Fprintf(os.Stderr, "\r%d seeds, %d failures ", runs, failures)
		}
	}
	fmt.Fprintf(os.Stderr, "\r%s\n", time.Since(began).Round(time.Millisecond))
	fmt.Printf("%d seeds starting at %d: %d failures, %d messages, %d requests, %s of simulated time\n%s",
		runs, *first, failures, messages, requests, time.Duration(ticks)*10*time.Millisecond, coverage)
	if failures > 0 {
		os.Exit(1)
	}
}

type result struct {
	*sim.Report
	differs bool // differs means that two further runs of the seed had different traces.
}

// explore runs the seeds on several workers until stop is set, and sends the results.
func explore(stop *atomic.Bool) <-chan result {
	var o sim.Options
	if *ignore != "" {
		o.Ignore = strings.Split(*ignore, "|")
	}
	began := time.Now()
	results := make(chan result)
	next := chooseSeeds(*first, *seeds, *reads)
	var wg sync.WaitGroup
	for range *workers {
		wg.Go(func() {
			for !stop.Load() && (*limit == 0 || time.Since(began) < *limit) {
				seed, ok := next()
				if !ok {
					return
				}
				r := result{Report: sim.Run(seed, o)}
				r.differs = *twice > 0 && r.Seed%*twice == 0 && sim.Differs(r.Seed, o)
				results <- r
			}
		})
	}
	go func() {
		wg.Wait()
		close(results)
	}()
	return results
}

// chooseSeeds returns a function that hands out each seed once, starting at from, until it has returned count
// seeds. A count of zero means no limit. The function is safe for concurrent use.
func chooseSeeds(from, count uint64, onlyReads bool) func() (seed uint64, ok bool) {
	var mu sync.Mutex
	var chosen uint64
	return func() (uint64, bool) {
		mu.Lock()
		defer mu.Unlock()
		for onlyReads && !sim.ReadsBesideLiars(from) {
			from++
		}
		from++
		chosen++
		return from - 1, count == 0 || chosen <= count
	}
}
