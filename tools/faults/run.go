//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pbft-go/pbft/tools/internal/process"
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
	view     uint64        // view is the highest view that was reached.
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

// runCase runs a case, prints its result, and reports whether it passed.
func runCase(ctx context.Context, o *options, f *fault) bool {
	own := *o
	own.duration = cmp.Or(o.duration, f.duration, usualDuration)
	var r result
	if f.mounts {
		r.skipped = cannotMount()
	}
	for i := 0; i < max(f.runs, 1) && r.skipped == ""; i++ {
		dir := filepath.Join(o.dir, f.name)
		if f.runs > 1 {
			dir = filepath.Join(dir, strconv.Itoa(i+1))
		}
		r.check(newCluster(dir, &own, f, &r).test(ctx))
		if ctx.Err() != nil {
			return false
		}
	}
	if len(r.slowest) > 0 && f.slowest > 0 {
		if m := median(r.slowest); m >= f.slowest {
			r.fail("the median of the slowest requests is %v, but the limit is %v", m.Round(time.Millisecond), f.slowest)
		}
	}
	r.print(f)
	return len(r.failures) == 0
}

// test runs the case on this cluster, and then kills the cluster's processes.
func (c *cluster) test(ctx context.Context) error {
	length := c.o.duration * time.Duration(max(c.f.durationFactor, 1))
	ctx, cancel := context.WithTimeout(ctx, max(length+caseTimeout, c.f.limit))
	defer cancel()
	defer c.close()
	if c.f.bare {
		return c.f.ownLoad(ctx, c)
	}
	if err := c.startAll(ctx); err != nil {
		return err
	}
	if c.f.ownLoad != nil {
		return c.f.ownLoad(ctx, c)
	}
	var err error
	if c.bench, err = c.startBench(length, cmp.Or(c.f.rate, c.o.rate), c.f.load...); err != nil {
		return err
	}
	defer c.bench.Kill()
	p := newProbe(c.addrs)
	p.start(ctx)
	if err = process.Sleep(ctx, c.o.duration/5); err == nil {
		err = c.inject(ctx)
	}
	c.result.check(err)
	report, err := c.bench.report(ctx)
	end := time.Now()
	p.end()
	c.result.check(err)
	c.checkLoad(p.pause(end), report.slowest())
	c.checkReplicas(ctx, p, report.Requests)
	return nil
}

// checkLoad checks how long clients waited.
func (c *cluster) checkLoad(pause, slowest time.Duration) {
	r := c.result
	r.pause = max(r.pause, pause)
	if pause >= maxPause {
		r.fail("nothing was acknowledged for %v, but the limit is %v", pause.Round(time.Millisecond), maxPause)
	}
	r.slowest = append(r.slowest, slowest)
	if slowest >= maxPause {
		r.fail("a request took %v, but the limit is %v", slowest.Round(time.Millisecond), maxPause)
	}
}

// checkReplicas checks that, after a load, every replica has executed all the operations that were acknowledged.
func (c *cluster) checkReplicas(ctx context.Context, p *probe, benched uint64) {
	r := c.result
	r.requests += uint64(len(p.acks)) + benched
	if n := len(p.errors); n > 0 {
		r.fail("the probe had %d errors; the first was: %s", n, p.errors[0])
	}
	r.check(c.waitForAgreement(ctx))
	dumps := c.dumps(ctx)
	r.failures = append(r.failures, checkDumps(dumps, p.acks, benched)...)
}

func median(all []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(all))[len(all)/2]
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
	fmt.Printf("%-12s %-4s  %s\n", f.name, verdict, cmp.Or(r.skipped, r.note, r.figures()))
	for _, text := range r.failures {
		fmt.Println("    " + text)
	}
}

func (r *result) figures() string {
	var slowest []string
	for _, d := range r.slowest {
		slowest = append(slowest, strconv.FormatInt(d.Milliseconds(), 10))
	}
	line := fmt.Sprintf("pause %4d ms, slowest request %s ms, %d requests, view %d",
		r.pause.Milliseconds(), strings.Join(slowest, " "), r.requests, r.view)
	if r.caughtUp > 0 {
		line += fmt.Sprintf(", back after %.1f s", r.caughtUp.Seconds())
	}
	return line
}
