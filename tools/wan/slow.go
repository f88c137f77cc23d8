//go:build linux

package main

import (
	"context"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

func slowAtOnce(ctx context.Context, c *trial, r *report) error {
	return slowPrimary(ctx, c, r, "--warmup 32s --duration 20s", func(time.Duration) time.Duration {
		return 800 * time.Millisecond
	})
}

// slowByDegrees slows the primary down gradually, so that there is no sudden change for a timeout to notice. It
// measures the whole run, including the time in which the primary is slow but has not been replaced yet.
func slowByDegrees(ctx context.Context, c *trial, r *report) error {
	return slowPrimary(ctx, c, r, "--warmup 2s --duration 60s", func(since time.Duration) time.Duration {
		return since / 100
	})
}

// slowPrimary compares the throughput of a healthy cluster with that of one whose first primary sends everything late.
// extra returns the additional delay, given the time since the fault began.
func slowPrimary(ctx context.Context, c *trial, r *report, timing string,
	extra func(time.Duration) time.Duration) error {
	const flags = "--outstanding 100 --clients 10 "
	healthy, err := c.bench(ctx, flags+"--warmup 2s --duration 8s")
	if err != nil {
		return err
	}
	r.show("puts/s of the healthy cluster", healthy.Throughput)
	if err := noViewChange(ctx, c, r); err != nil {
		return err
	}
	bench, err := c.startBench(flags + timing)
	if err != nil {
		return err
	}
	if err := cluster.Sleep(ctx, 2*time.Second); err != nil {
		return err
	}
	for began := time.Now(); bench.Running() && time.Since(began) < 2*time.Minute; {
		c.SetDelays(func(from, _ int) time.Duration {
			if from == 0 {
				return c.d + extra(time.Since(began))
			}
			return c.d
		})
		if err := cluster.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	slow, err := c.finishBench(ctx, bench)
	if err != nil {
		return err
	}
	r.atLeast("throughput, relative to the healthy cluster", slow.Throughput/healthy.Throughput, 0.7)
	view, err := c.highest(ctx, "pbft_view")
	r.show("view at the end", view)
	return err
}
