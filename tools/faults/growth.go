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
	boundedFlight = 1000 // This many requests are in flight.
	boundedKeep   = 256  // This many MiB of history are kept on disk.
	// boundedDisk is the maximum size of a data directory, in bytes. It allows for two copies of the history, which exist
	// while it is being rewritten, and for the log with its spare segments.
	boundedDisk = (2*boundedKeep + 512) << 20
	// boundedMemory is the largest factor by which resident memory may grow in the second half of the run.
	boundedMemory = 1.2
	boundedLimit  = time.Hour
)

// testBounds orders a very large number of requests on the same keys, and checks that the replicas' disk and memory
// usage stay bounded.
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
			r.fail("replica %d uses %d MiB of memory at the end and used %d halfway, but may grow only by a factor of %v",
				i, end.memory>>20, half.memory>>20, boundedMemory)
		}
		if most := max(first.disk, half.disk, end.disk); most > boundedDisk {
			r.fail("replica %d uses %d MiB of disk space, which exceeds the limit of %d", i, most>>20, int64(boundedDisk)>>20)
		}
	}
	return c.waitForAgreement(ctx)
}

// waitForRequests waits until every replica has executed n requests.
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
