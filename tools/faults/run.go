//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const (
	// maxPause is the longest that a view change may interrupt the service.
	maxPause = 2 * viewTimeout
	// viewTimeout is the default view change timeout.
	viewTimeout = 2 * time.Second
	// usualDuration is the default duration of a load.
	usualDuration = 15 * time.Second
	// caseTimeout bounds the time that a case takes in addition to its load.
	caseTimeout = 3 * time.Minute
)

// result is the result of one or more runs of a case.
type result struct {
	pause    time.Duration
	slowest  []time.Duration // slowest holds the duration of each run's slowest request.
	requests uint64
	caughtUp time.Duration // caughtUp is the longest time that a replica took to catch up.
	view     int           // view is the highest view that was reached.
	note     string        // note, if set, is printed in place of the figures above.
	skipped  string        // skipped, if set, says why the case could not run.
	failures []string
}

func (r *result) fail(format string, args ...any) {
	r.failures = append(r.failures, fmt.Sprintf(format, args...))
}

// check records an error as a failure.
func (r *result) check(err error) {
	if err != nil {
		r.fail("%v", err)
	}
}

// limit records a failure if something took too long. what is the start of a sentence that the duration ends.
func (r *result) limit(what string, took, limit time.Duration) {
	if took >= limit {
		r.fail("%s %v, but the limit is %v", what, took.Round(time.Millisecond), limit)
	}
}

// runCase runs a case, prints its result, and reports whether it passed.
func runCase(ctx context.Context, o *options, f *fault) bool {
	own := *o
	own.duration = cmp.Or(o.duration, f.duration, usualDuration)
	var r result
	if f.mounts {
		r.skipped = cannotMount()
	}
	for i := 0; i < max(f.runs, 1) && r.skipped == ""; i++ {
		r.check(runTrial(ctx, &own, f, &r))
		if ctx.Err() != nil {
			return false
		}
	}
	if len(r.slowest) > 0 && f.slowest > 0 {
		r.limit("the median of the slowest requests is", cluster.Median(r.slowest), f.slowest)
	}
	if r.skipped != "" && os.Getenv("CI") == "true" {
		r.fail("in CI, a case that cannot run fails")
	}
	r.print(f)
	return len(r.failures) == 0
}

// test starts the cluster and runs the case on it.
func (c *trial) test(ctx context.Context) error {
	length := c.o.duration * time.Duration(max(c.f.durationFactor, 1))
	ctx, cancel := context.WithTimeout(ctx, max(length+caseTimeout, c.f.limit))
	defer cancel()

	if err := c.Start(ctx); err != nil {
		return err
	}

	// Without keys, there is no grant to wait for. Waiting for idle replicas would also outlast any flood of invented
	// requests, which the load is meant to compete with.
	if name := c.f.client(); !c.f.noKeys && name != c.Client {
		if err := c.Grant(ctx, name, "--ids", "1000"); err != nil {
			return err
		}
		if err := c.waitForAgreement(ctx); err != nil { // A replica that has missed the grant would refuse the probe.
			return err
		}
	}
	if !c.f.bare {
		if err := c.startMirror(ctx); err != nil {
			return err
		}
	}

	if c.f.ownLoad != nil {
		return c.f.ownLoad(ctx, c)
	}
	return c.testSteps(ctx, length)
}

// testSteps applies the steps of the case under the standard load, which lasts for the given time.
func (c *trial) testSteps(ctx context.Context, length time.Duration) error {
	application, err := c.connectApplication(ctx)
	if err != nil {
		return err
	}
	p, err := c.newProbe(0)
	if err != nil {
		return err
	}
	if err := c.startBench(length, cmp.Or(c.f.rate, c.o.rate), usualLoad+c.f.load); err != nil {
		return err
	}
	p.start(ctx)
	stopApplication := startCallers(ctx, application)

	if err = cluster.Sleep(ctx, c.o.duration/5); err == nil {
		err = c.inject(ctx)
	}
	r := c.result
	r.check(err)

	requests, slowest := c.finishBench(ctx, length)
	end := time.Now()
	p.end()
	calls := stopApplication()

	r.pause = max(r.pause, p.pause(end))
	r.slowest = append(r.slowest, slowest)
	c.limitPause("nothing was acknowledged for", p.pause(end), maxPause, p.begin)
	c.limitPause("a request took", slowest, maxPause, p.begin)
	c.checkCalls(ctx, slices.Concat(p.ops, calls), requests)
	return nil
}

// checkCalls checks that all calls succeeded, that no read was stale, that every replica has executed each write
// exactly once, and that the mirror has followed. benched is the number of answers that pbft bench has received.
func (c *trial) checkCalls(ctx context.Context, ops []operation, benched uint64) {
	r := c.result
	r.requests += uint64(len(answers(ops))) + benched
	r.check(c.waitForAgreement(ctx))
	r.check(c.waitForHistory(ctx))

	dumps := c.dumps(ctx)
	r.failures = slices.Concat(r.failures, failures(ops), checkLinear(nil, ops), checkDumps(dumps, ops, benched))
	c.checkMirror(ctx, dumps[longestDump(dumps)])
}

// print prints one line with the result of a case, followed by its failures.
func (r *result) print(f *fault) {
	verdict := "ok"
	switch {
	case len(r.failures) > 0:
		verdict = "FAIL"
	case r.skipped != "":
		verdict = "skip"
	}
	fmt.Printf("%-17s %-4s  %s\n", f.name, verdict, cmp.Or(r.skipped, r.note, r.figures()))
	for _, text := range r.failures {
		fmt.Println("    " + text)
	}
}

func (r *result) figures() string {
	var slowest []int64
	for _, d := range r.slowest {
		slowest = append(slowest, d.Milliseconds())
	}
	line := fmt.Sprintf("pause %4d ms, slowest request %v ms, %d requests, view %d",
		r.pause.Milliseconds(), slowest, r.requests, r.view)
	if r.caughtUp > 0 {
		line += fmt.Sprintf(", back after %.1f s", r.caughtUp.Seconds())
	}
	return line
}
