//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const (
	refillBytes = 1 << 30 // refillBytes is the total size of the values in the history that is refilled.
	refillValue = 4096
	refillLimit = 30 * time.Minute
	// refillCalm is how long the throughput is measured before and after the refill.
	refillCalm = 20 * time.Second

	maxTransfer   = 1.2       // maxTransfer limits the bytes fetched, relative to the size of the values.
	minThroughput = 0.8       // minThroughput is the share of their throughput that clients must keep.
	maxMemory     = 128 << 20 // maxMemory is how much more memory the replica may use than the others, in bytes.
)

// testRefill replaces the disk of a backup under load, and measures what it costs to refill a large history.
func testRefill(ctx context.Context, c *trial) error {
	const victim, load = 2, "--workload kv-put --prefix k --overwrite --keys 1000 --outstanding %d --size %d"
	if err := c.startBench(refillLimit, 0, fmt.Sprintf(load, 200, refillValue)); err != nil {
		return err
	}
	if err := c.waitForRequests(ctx, refillBytes/refillValue); err != nil {
		return err
	}
	c.bench.Kill()
	size := float64(c.status(ctx, 0).Requests * refillValue)

	if err := c.startBench(refillLimit, 0, fmt.Sprintf(load, 16, 16)); err != nil {
		return err
	}
	defer c.bench.Kill()
	calm := func() error { return cluster.Sleep(ctx, refillCalm) }
	before, err := c.rateDuring(ctx, calm)
	if err != nil {
		return err
	}

	for _, step := range []action{kill, removeData, restart} {
		if err := step(ctx, c, victim); err != nil {
			return err
		}
	}

	began := time.Now()
	during, err := c.rateDuring(ctx, func() error { return c.waitForHistory(ctx) })
	if err != nil {
		return err
	}
	took := time.Since(began)
	own := c.status(ctx, victim).PeakMemory
	other := c.status(ctx, victim+1).PeakMemory

	after, err := c.rateDuring(ctx, calm)
	if err != nil {
		return err
	}
	fetched, err := c.Metric(ctx, victim, "pbft_history_fetched_bytes_total")
	if err != nil {
		return err
	}

	r := c.result
	share := 2 * during / (before + after)
	r.note = fmt.Sprintf("%.0f MiB in %.0f s, transfer %.2f, throughput %.2f (%.0f, %.0f and %.0f/s), "+
		"peak memory %d MiB against %d", size/(1<<20), took.Seconds(), fetched/size, share, before, during, after,
		own>>20, other>>20)
	if fetched < size || fetched > maxTransfer*size {
		r.fail("the replica fetched %.2f times the size of the history, want 1 to %v", fetched/size, maxTransfer)
	}
	if share < minThroughput {
		r.fail("clients kept %.2f of their throughput, want at least %v", share, minThroughput)
	}
	if own > other+maxMemory {
		r.fail("the replica used %d MiB more memory than another, but the limit is %d", (own-other)>>20, maxMemory>>20)
	}
	return nil
}

// rateDuring returns the number of requests per second that replica 0 executes while wait runs.
func (c *trial) rateDuring(ctx context.Context, wait func() error) (float64, error) {
	first := c.status(ctx, 0)
	began := time.Now()
	err := wait()
	last := c.status(ctx, 0)
	return float64(last.Requests-first.Requests) / time.Since(began).Seconds(), cmp.Or(err, first.err, last.err)
}
