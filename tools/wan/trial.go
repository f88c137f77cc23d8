//go:build linux

package main

import (
	"cmp"
	"context"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// A trial is one run of a scenario. Its replicas use keys, store their data on disk, and otherwise have the default
// settings. Replica i runs on host i, and the clients run on the last host.
type trial struct {
	*cluster.Cluster
	o *options
	d time.Duration // d is the one-way delay between the hosts.
}

// setDistance sets the one-way delay between all hosts.
func (c *trial) setDistance(d time.Duration) {
	c.d = d
	c.SetDelays(func(int, int) time.Duration { return d })
}

// limitReplicas limits every replica's link to the given rate in Mbit/s.
func (c *trial) limitReplicas(mbit float64) {
	for i := range c.Replicas {
		c.SetRate(i, mbit)
	}
}

// highest returns the highest value that a metric has at any replica.
func (c *trial) highest(ctx context.Context, name string) (most float64, err error) {
	for i := range c.Replicas {
		value, failure := c.Metric(ctx, i, name)
		most = max(most, value)
		err = cmp.Or(err, failure)
	}
	return most, err
}

// timeClient runs pbft, and returns how long that took.
func (c *trial) timeClient(ctx context.Context, args ...string) (time.Duration, error) {
	began := time.Now()
	_, err := c.Run(ctx, "pbft", args...)
	return time.Since(began), err
}

// startBench starts "pbft bench" with the given flags. The workload is puts, unless the flags name another.
func (c *trial) startBench(flags string) (*cluster.Process, error) {
	return c.StartBench("--workload kv-put %s", flags)
}

// finishBench waits for a load to end, and returns its figures. It returns an error if any request failed.
func (c *trial) finishBench(ctx context.Context, bench *cluster.Process) (*cluster.Report, error) {
	report, err := bench.Report(ctx, c.o.length+3*time.Minute) // This limit only guards against a load that hangs.
	if err != nil {
		return report, err
	}
	return report, report.Failure()
}

// bench runs "pbft bench" with the given flags.
func (c *trial) bench(ctx context.Context, flags string) (*cluster.Report, error) {
	bench, err := c.startBench(flags)
	if err != nil {
		return nil, err
	}
	return c.finishBench(ctx, bench)
}
