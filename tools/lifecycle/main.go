//go:build linux

// Command lifecycle takes clusters of real replica processes through random sequences of the operations in the manual.
// An application keeps running throughout. After each operation, the test checks that nothing was lost and nothing
// changed unexpectedly:
//
//	go -C tools run ./lifecycle                        eight seeds
//	go -C tools run ./lifecycle -first 1000 -for 30m   new seeds for half an hour
//	go -C tools run ./lifecycle -first 17 -seeds 1     one seed
//
// The exit code is 0 if every seed passed, 1 if one failed, 2 for an invalid command line, and 130 after a signal. See
// testing.md.
//
// A seed determines a plan (plan.go), which is a list of steps (step.go). Each step is one kind of operation
// (kinds.go), and comes with a model of the cluster before and after it (model.go). A run (run.go) carries out the
// steps (online.go, offline.go, recovery.go, mishaps.go, rewrites.go, proposals.go, printed.go), compares the replicas
// with the model (observe.go, facts.go), and checks their logs (logs.go). Before the first step, it checks that rebuilt
// hosts do not found the cluster again (rebuild.go). The operators also edit their files as the checklist for
// production says (checklist.go), and after every step, a write must succeed or readiness must fall (readiness.go).
//
// The application calls the cluster with three libraries and with curl (callers.go, curl.go). A ledger (ledger.go)
// checks the answers to its writes and reads (application.go), and to those that use numbers (load.go). The log must
// agree with the ledger (history.go), and the feeds and mirrors with the log (followers.go). The proxy keeps
// its file until that fails, and must have raised its alert by then (proxy.go).
//
// After each step, the test restarts some or all replicas, and takes and verifies a backup file. A restore takes
// answers back, and so does a seal whose only survivor has lagged, or which replays the log with a corrected server.
// The test allows for exactly the losses that the operators have accepted.
//
// Every fourth seed founds its cluster with the latest release. Its operators upgrade one replica at a time under load,
// and may go back in the same way until they have raised the rules. Half of these clusters begin with version 0 of the
// rules, so the longest way up is tested even if no version is new. The gate's seed upgrades, goes back and upgrades
// again. A change to the planner alters what a seed does, so the gate first checks the plans of its seeds, and names
// others if they no longer suit.
//
// The test needs Linux, curl and whatever the libraries run on, but not root. A seed that fails keeps the hosts' logs
// and data.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// maxSteps limits a plan to the hosts that fit into one subnet. A single step may move every replica to a new host.
const maxSteps = (maxHost - minReplicas) / maxReplicas

type options struct {
	seeds, first    uint64
	steps, parallel int
	duration        time.Duration
	patience        time.Duration
	bin, old        string
	keep, planOnly  bool

	newPrograms, oldPrograms *programs
}

func parseFlags() (*options, error) {
	o := &options{}
	flag.Uint64Var(&o.seeds, "seeds", 8, "`number` of seeds")
	flag.Uint64Var(&o.first, "first", 0, "first `seed`")
	flag.DurationVar(&o.duration, "for", 0, "keep starting new seeds for this `duration` (overrides -seeds)")
	flag.IntVar(&o.steps, "steps", 20, "`number` of steps per seed")
	flag.IntVar(&o.parallel, "parallel", 4, "`number` of seeds that run at the same time")
	flag.DurationVar(&o.patience, "patience", 2*time.Minute, "fail a seed if any wait exceeds this `duration`")
	flag.StringVar(&o.bin, "bin", "", "`directory` with pbftd and pbft (default: build them)")
	flag.StringVar(&o.old, "old", "", "`directory` with pbftd and pbft of the latest release (default: build them)")
	flag.BoolVar(&o.keep, "keep", false, "also keep the directories of seeds that pass")
	flag.BoolVar(&o.planOnly, "plan", false, "print the steps of the seeds without running them")
	flag.Parse()
	switch {
	case flag.NArg() > 0:
		return nil, fmt.Errorf("unexpected argument %q; -h lists the flags", flag.Arg(0))
	case o.steps < 1 || o.steps > maxSteps:
		return nil, fmt.Errorf("-steps must be between 1 and %d, got %d", maxSteps, o.steps)
	case o.seeds < 1 || o.parallel < 1 || o.patience <= 0 || o.duration < 0:
		return nil, errors.New("-seeds, -parallel, -patience and -for must be positive")
	case o.planOnly && o.duration > 0:
		return nil, errors.New("-plan needs -seeds, not -for")
	case o.duration > 0:
		o.seeds = math.MaxUint64
	}
	return o, nil
}

func main() {
	o, err := parseFlags()
	if err == nil && o.planOnly {
		printPlans(o)
		return
	}
	cluster.Main("lifecycle", err, o.runAll)
}

func printPlans(o *options) {
	for n := range o.seeds {
		first, steps := plan(o.first+n, o.steps)
		fmt.Printf("seed %d, state_machine %s, ckpt_interval %d\n%v%s",
			o.first+n, first.machine, first.interval(), planOpening(o.first+n), describe(steps))
	}
}

func (o *options) runAll(ctx context.Context, scratch string) error {
	if err := o.prepare(ctx, scratch); err != nil {
		return err
	}
	total := newTally()
	begin := time.Now()
	var started atomic.Uint64
	var wg sync.WaitGroup
	for range o.parallel {
		wg.Go(func() {
			for ctx.Err() == nil && (o.duration == 0 || time.Since(begin) < o.duration) {
				n := started.Add(1) - 1
				if n >= o.seeds {
					return
				}
				runSeed(ctx, o, o.first+n, total)
			}
		})
	}
	wg.Wait()
	fmt.Print(total)
	if len(total.failed) > 0 {
		return fmt.Errorf("these seeds failed: %v", total.failed)
	}
	return nil
}

// runSeed runs one seed, and reports its outcome.
func runSeed(ctx context.Context, o *options, seed uint64, total *tally) {
	first, steps := plan(seed, o.steps)
	edits := planOpening(seed)
	dir, err := os.MkdirTemp("", fmt.Sprintf("lifecycle-%d-", seed))
	r := newRun(o, dir, first)
	begin := time.Now()
	if err == nil {
		err = r.carryOut(ctx, first, edits, steps)
	}
	switch {
	case ctx.Err() != nil:
	case err != nil:
		total.add(seed, r, steps[:max(0, r.stepNumber-1)], false)
		fmt.Printf("FAIL seed %d, step %d: %v\n%v%slogs: %s\nrepeat: %s\n\n",
			seed, r.stepNumber, err, edits, describe(steps[:r.stepNumber]), dir, o.repeat(seed, r.stepNumber))
		return
	default:
		total.add(seed, r, steps, true)
		fmt.Printf("ok   seed %d: %d steps, %d requests, %v\n",
			seed, len(steps), r.ledger.count(), time.Since(begin).Round(time.Second))
	}
	if o.keep {
		fmt.Println("logs:", dir)
	} else {
		_ = os.RemoveAll(dir)
	}
}
