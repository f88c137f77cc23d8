//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	boundedKeys   = 10_000
	boundedFlight = 1000 // requests
	boundedKeep   = 256  // MiB of history on disk
	// boundedDisk is the limit for a data directory: the history, twice while it is
	// rewritten, and the log with its spare segments.
	boundedDisk = (2*boundedKeep + 512) << 20
	// boundedMemory is the limit for the growth of resident memory in the second half.
	boundedMemory = 1.2
	boundedLimit  = time.Hour
)

// testBounds orders very many requests on the same keys, and checks that replicas use
// bounded resources.
func testBounds(ctx context.Context, c *cluster) error {
	load := args("--workload kv-put --keys %d --outstanding %d", boundedKeys, boundedFlight)
	b, err := c.startBench(boundedLimit, 0, load...)
	if err != nil {
		return err
	}
	defer b.Kill()
	began := time.Now()
	var points [][]usage
	for _, percent := range []uint64{10, 50, 100} {
		if err := c.waitForRequests(ctx, b, c.o.requests*percent/100); err != nil {
			return err
		}
		used, err := c.usages()
		if err != nil {
			return err
		}
		points = append(points, used)
	}
	took := time.Since(began)
	b.Kill()
	r := c.result
	r.note = fmt.Sprintf("%d requests at %.0f/s; MiB on disk and in memory at 10, 50, 100 %%:",
		c.o.requests, float64(c.o.requests)/took.Seconds())
	for i := range c.procs {
		first, half, end := points[0][i], points[1][i], points[2][i]
		r.note += fmt.Sprintf(" [%d: disk %d %d %d, memory %d %d %d]", i,
			first.disk>>20, half.disk>>20, end.disk>>20, first.memory>>20, half.memory>>20, end.memory>>20)
		if float64(end.memory) > boundedMemory*float64(half.memory) {
			r.fail("replica %d has %d MiB in memory at the end, %d at half, allowed is %v times that",
				i, end.memory>>20, half.memory>>20, boundedMemory)
		}
		if most := max(first.disk, half.disk, end.disk); most > boundedDisk {
			r.fail("replica %d has %d MiB on disk, allowed are %d", i, most>>20, int64(boundedDisk)>>20)
		}
	}
	return c.waitForAgreement(ctx)
}

// waitForRequests waits until all replicas have executed so many requests.
func (c *cluster) waitForRequests(ctx context.Context, load *bench, n uint64) error {
	return waitUntil(ctx, boundedLimit, func() (string, error) {
		least, busy := n, error(nil)
		for i, s := range c.statuses(ctx) {
			if err := c.ended(i); err != nil {
				return "", err
			}
			least, busy = min(least, s.Requests), errors.Join(busy, s.err)
		}
		if least == n {
			return "", nil
		}
		missing := fmt.Sprintf("%d of %d requests were executed (%v)", least, n, busy)
		if !load.Running() {
			return "", errors.New("the load has ended: " + missing)
		}
		return missing, nil
	})
}
