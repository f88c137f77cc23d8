package sim

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

var (
	seedFlag   = flag.Int64("seed", -1, "the seed that TestSeed runs")
	traceFlag  = flag.Bool("trace", false, "make TestSeed print one line per event")
	ignoreFlag = flag.String("ignore", "", "ignore violations that contain any of these texts, separated by |")
	firstFlag  = flag.Uint64("first", 0, "the first seed of the tests whose names end in Seeds")
	seedsFlag  = flag.Uint64("seeds", 0, "the number of seeds that each of those runs (overrides the default)")
)

func TestMain(m *testing.M) {
	flag.IntVar(&maxViolations, "violations", maxViolations, "the number of violations after which a run ends")
	debug.SetGCPercent(400) // A run allocates a lot, but retains little.
	m.Run()
}

func options() (o Options) {
	if *ignoreFlag != "" {
		o.Ignore = strings.Split(*ignoreFlag, "|")
	}
	return o
}

// TestSeed runs the seed given by -seed, to reproduce a failure.
func TestSeed(t *testing.T) {
	if *seedFlag < 0 {
		t.Skip("no seed was given with -seed")
	}
	o := options()
	if *traceFlag {
		o.Trace = os.Stdout
	}
	r := Run(uint64(*seedFlag), o)
	t.Logf("%s\n%s", r, r.Coverage)
	if len(r.Violations) > 0 {
		t.Fail()
	}
}

// TestSeeds runs many seeds, and stops early if one violates an invariant. Every 32nd seed is run twice more,
// and must produce the same trace both times (I24).
func TestSeeds(t *testing.T) {
	if *seedFlag >= 0 {
		t.Skip("-seed was given, so only TestSeed runs")
	}
	seeds := cmp.Or(*seedsFlag, longtest.Pick[uint64](8, 300))
	total := Coverage{}
	var mu sync.Mutex
	var started atomic.Uint64
	var violated atomic.Bool
	var wg sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for !violated.Load() {
				i := started.Add(1) - 1
				if i >= seeds {
					return
				}
				r := Run(*firstFlag+i, options())
				mu.Lock()
				total.Add(r.Coverage)
				mu.Unlock()
				judge(t, r)
				if len(r.Violations) > 0 {
					violated.Store(true)
				} else if r.Seed%32 == 0 && Differs(r.Seed, options()) {
					t.Errorf("I24: two runs of seed %d differ\nreplay: %s", r.Seed, Replay(r.Seed))
				}
			}
		})
	}
	wg.Wait()
	t.Logf("%d seeds:\n%s", seeds, total)
}

// eachSeed runs a subtest for each of the seeds that -first and -seeds select, or for count seeds by default. A failure
// prints the command that repeats it.
func eachSeed(t *testing.T, count uint64, run func(t *testing.T, seed uint64)) {
	t.Helper()
	test := t.Name()
	for i := range cmp.Or(*seedsFlag, count) {
		seed := *firstFlag + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			t.Cleanup(func() { // This also runs after a panic.
				if t.Failed() {
					t.Logf("replay: go test ./server/internal/sim -v -run '^%s$' -first %d -seeds 1", test, seed)
				}
			})
			run(t, seed)
		})
	}
}

// sampleIsComplete reports whether a sweep over seeds may end early. By default, a sweep ends once the events
// that it tests have occurred. Under "make long" it runs all its seeds.
func sampleIsComplete(reached bool) bool { return reached && !longtest.Enabled() }

// judge fails the test if a run had a violation, or did too little to be meaningful. In an overload, the load
// itself is the fault. A cluster that loses too many disks may stop before it has done anything.
func judge(t *testing.T, r *Report) {
	t.Helper()
	switch {
	case len(r.Violations) > 0:
		t.Error(r)
	case r.Plan.safetyOnly:
	case r.Deliveries < minDeliveries || r.Requests < 100 || r.Faults < 1 && r.Plan.Strain != Overload:
		t.Errorf("%s\n%sthe run did too little to be meaningful", strings.TrimSpace(r.String()), r.Plan)
	}
}
