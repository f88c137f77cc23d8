//go:build linux

package main

import (
	"context"
	"fmt"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// catchUp measures what a replica receives after it was down while the state grew to 50 MB.
func catchUp(ctx context.Context, c *trial, r *report) error {
	lagging := c.Replicas - 1
	d := c.d
	c.setDistance(time.Millisecond) // The state grows faster with a short delay.
	if _, err := c.timeClient(ctx, "submit", "put a b"); err != nil {
		return err
	}
	c.Procs[lagging].Kill()
	state, err := growState(ctx, c, 47e6)
	if err != nil {
		return err
	}
	last, err := c.Metric(ctx, 0, "pbft_last_executed")
	if err != nil {
		return err
	}
	c.setDistance(d)
	c.limitReplicas(100)
	before := c.Received(lagging)
	began := time.Now()
	if err := c.StartReplica(lagging); err != nil {
		return err
	}
	err = cluster.Poll(ctx, 250*time.Millisecond, time.Minute, func() (string, error) {
		executed, err := c.Metric(ctx, lagging, "pbft_last_executed")
		switch {
		case err != nil:
			return err.Error(), nil
		case executed < last:
			return fmt.Sprintf("the replica has executed %.0f of %.0f batches", executed, last), nil
		}
		return "", nil
	})
	r.atMost("time to catch up, s", time.Since(began).Seconds(), 20)
	r.atMost("bytes received per byte of state", float64(c.Received(lagging)-before)/state, 1.5)
	return err
}

// growState puts new keys until the state has at least the given size, and returns its size in bytes.
func growState(ctx context.Context, c *trial, size float64) (float64, error) {
	const flags = "--size 4000 --keys 100000000 --rate 1000 --outstanding 50 --clients 1 --warmup 0s --duration 2s"
	for seed := 1; seed <= 60; seed++ {
		if _, err := c.bench(ctx, fmt.Sprint(flags, " --seed ", seed)); err != nil {
			return 0, err
		}
		state, err := c.Metric(ctx, 0, "pbft_application_bytes")
		if err != nil || state >= size {
			return state, err
		}
	}
	return 0, fmt.Errorf("the state has not grown to %.0f MB in two minutes; the machine is too busy", size/1e6)
}
