//go:build linux

package main

import (
	"context"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// payload is the number of bytes per second that TCP carries over a link of 1 Mbit/s.
const payload = 1e6 / 8 * 1448 / 1500

// largeValues puts values that take the primary more than a second each to send.
func largeValues(ctx context.Context, c *trial, r *report) error {
	c.limitReplicas(20)
	return fillLinks(ctx, c, r, "--size 1000000 --outstanding 3", 20*payload/1e6/float64(c.Replicas-1), 0.8)
}

// thinLinks gives f+1 backups slow links, so that every quorum needs one of them.
func thinLinks(ctx context.Context, c *trial, r *report) error {
	c.limitReplicas(50)
	for i := range (c.Replicas + 2) / 3 {
		c.SetRate(c.Replicas-1-i, 5)
	}
	return fillLinks(ctx, c, r, "--size 16384 --outstanding 128", min(5, 50/float64(c.Replicas-1))*payload/16384, 0.7)
}

// fillLinks runs a load of which the links can carry limit puts per second, and expects the given share of that.
func fillLinks(ctx context.Context, c *trial, r *report, flags string, limit, share float64) error {
	const length = 40 * time.Second
	bench, err := c.startBench(flags + " --keys 10 --warmup 0s --duration 1m")
	if err != nil {
		return err
	}
	if err := cluster.Sleep(ctx, length); err != nil {
		return err
	}
	bench.Kill()
	executed, err := c.Metric(ctx, 1, "pbft_executed_requests_total")
	if err != nil {
		return err
	}
	r.atLeast("throughput, as a share of the link's limit", executed/length.Seconds()/limit, share)
	return noViewChange(ctx, c, r)
}
