//go:build linux

package main

import (
	"context"
	"sync"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// overload offers more load than the links can carry, then kills the client and checks that the cluster recovers.
func overload(ctx context.Context, c *trial, r *report) error {
	const mbit, length = 20, 20 * time.Second
	// The primary sends each put to every backup, in 1,500-byte segments that carry 1,448 bytes of payload.
	limit := mbit * 1e6 / 8 * 1448 / 1500 / 1024 / float64(c.Replicas-1)
	c.limitReplicas(mbit)
	bench, err := c.startBench("--size 1024 --keys 1000 --outstanding 1000 --warmup 0s --duration 1m")
	if err != nil {
		return err
	}
	if err := cluster.Sleep(ctx, length); err != nil {
		return err
	}
	bench.Kill()
	ended := time.Now()
	executed, err := c.highest(ctx, "pbft_executed_requests_total")
	if err != nil {
		return err
	}
	r.atLeast("throughput, as a share of the link's limit", executed/length.Seconds()/limit, 0.6)
	if _, err := c.timeClient(ctx, "submit", "put a b"); err != nil {
		return err
	}
	r.atMost("from the end of the load to the next answer, s", time.Since(ended).Seconds(), 2)
	return noViewChange(ctx, c, r)
}

// starved checks that more requests in flight do not lower the throughput of replicas that are short of CPU.
func starved(ctx context.Context, c *trial, r *report) error {
	throttling, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { throttle(throttling, c.Procs) })
	defer running.Wait()
	defer stop()
	const flags = "--size 4096 --keys 1000 --warmup 5s --duration 15s --outstanding "
	few, err := c.bench(ctx, flags+"100")
	if err != nil {
		return err
	}
	r.show("puts/s with 100 in flight", few.Throughput)
	many, err := c.bench(ctx, flags+"1000")
	if err != nil {
		return err
	}
	r.atLeast("throughput with 1,000 in flight, relative to 100", many.Throughput/few.Throughput, 0.8)
	return noViewChange(ctx, c, r)
}

// throttle lets each process run for 10 ms in every 100 ms, as a container's CPU quota would, until ctx ends. The
// processes take turns, so that they do not compete for a CPU during their short time slices.
func throttle(ctx context.Context, all []*cluster.Process) {
	const period, share = 100 * time.Millisecond, 10 * time.Millisecond
	var running sync.WaitGroup
	for i, p := range all {
		running.Go(func() {
			time.Sleep(period * time.Duration(i) / time.Duration(len(all)))
			for ctx.Err() == nil {
				_ = p.Signal(syscall.SIGSTOP) // If the process has ended, the load reports it.
				time.Sleep(period - share)
				_ = p.Signal(syscall.SIGCONT)
				time.Sleep(share)
			}
		})
	}
	running.Wait()
}
