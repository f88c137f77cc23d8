package sim

import (
	"flag"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

var (
	seedFlag   = flag.Int64("seed", -1, "the seed that TestSeed runs")
	traceFlag  = flag.Bool("trace", false, "TestSeed prints one line per event")
	ignoreFlag = flag.String("ignore", "", "do not report violations whose text holds one of these, separated by |")
	seedsFlag  = flag.Int("seeds", 24, "how many seeds TestSeeds runs, from 0 on")
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // a run allocates much and holds little
	m.Run()
}

func options() (o Options) {
	if *ignoreFlag != "" {
		o.Ignore = strings.Split(*ignoreFlag, "|")
	}
	return o
}

// TestSeed runs the seed of -seed, to repeat a failure.
func TestSeed(t *testing.T) {
	if *seedFlag < 0 {
		t.Skip("runs the seed that -seed names")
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

// TestSeeds runs many seeds. Every 32nd is run twice, with equal results (I24).
func TestSeeds(t *testing.T) {
	if *seedFlag >= 0 {
		t.Skip("-seed is for TestSeed")
	}
	seeds := *seedsFlag
	total := Coverage{}
	var mu sync.Mutex
	var next atomic.Int64
	var wg sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for seed := next.Add(1) - 1; seed < int64(seeds) && !t.Failed(); seed = next.Add(1) - 1 {
				r := Run(uint64(seed), options())
				mu.Lock()
				total.Add(r.Coverage)
				mu.Unlock()
				judge(t, r)
				if seed%32 == 0 && Differs(r.Seed, options()) {
					t.Errorf("I24: two runs of seed %d differ\nreplay: %s", seed, Replay(r.Seed))
				}
			}
		})
	}
	wg.Wait()
	t.Logf("%d seeds:\n%s", seeds, total)
}

// judge fails a test for a violation, and for a run that tests too little.
func judge(t *testing.T, r *Report) {
	t.Helper()
	switch {
	case len(r.Violations) > 0:
		t.Error(r)
	case r.Deliveries < minDeliveries || r.Requests < 100 || r.Faults < 1:
		t.Errorf("%s\n%sthat is too little", strings.TrimSpace(r.String()), r.Plan)
	}
}

// judgeSchedule runs the plan of a seed under one schedule after the other, from first on, until a run counts
// the rare event. A change of the replica changes all schedules: then the test finds another one by itself.
func judgeSchedule(t *testing.T, seed, first uint64, event string) {
	t.Helper()
	const schedules = 500
	for schedule := first; schedule < first+schedules; schedule++ {
		r := Run(seed, Options{Edit: func(p *Plan) { p.Seed = schedule }})
		if len(r.Violations) > 0 || r.Coverage[event] > 0 {
			t.Logf("schedule %d", schedule)
			judge(t, r)
			return
		}
	}
	t.Errorf("none of %d schedules has %q", schedules, event)
}
