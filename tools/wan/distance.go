//go:build linux

package main

import (
	"context"
	"fmt"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// latency measures latencies as multiples of the one-way delay. A write needs four delays, and a read two.
func latency(ctx context.Context, c *trial, r *report) error {
	const many = "--rate 50 --clients 25 --connections 25 --outstanding 250 --warmup 5s --duration 8s"
	for _, m := range []struct {
		name, flags string
		limit       float64
	}{
		{"one write at a time, d", "--outstanding 1 --warmup 2s --duration 5s", 4.5},
		{"one read at a time, d", "--workload kv-get --outstanding 1 --warmup 2s --duration 3s", 2.4},
		{"50 writes/s on 25 connections, d", many, 5},
		{"50 reads/s on 25 connections, d", "--workload kv-get " + many, 2.5},
	} {
		l, err := c.bench(ctx, m.flags)
		if err != nil {
			return err
		}
		r.atMost(m.name, l.Latency.P50/1e6/c.d.Seconds(), m.limit)
	}
	for _, args := range [][]string{{"submit", "put a b"}, {"get", "a"}} {
		times := make([]time.Duration, 3)
		for i := range times {
			var err error
			if times[i], err = c.timeClient(ctx, args...); err != nil {
				return err
			}
		}
		r.atMost("pbft "+args[0]+" from a cold start, d", float64(cluster.Median(times))/float64(c.d), 15)
	}
	return nil
}

// roundTrips are typical round trips in milliseconds between Singapore, Virginia, Frankfurt and Oregon.
// Singapore comes first, so that the primary is at the site that is farthest from the others.
var roundTrips = [4][4]time.Duration{
	{1, 215, 160, 165},
	{215, 1, 90, 65},
	{160, 90, 1, 145},
	{165, 65, 145, 1},
}

// unequal checks that a correct primary is not replaced even though it is far away. The clients are in Virginia, and
// their load alternates between light and heavy.
func unequal(ctx context.Context, c *trial, r *report) error {
	site := func(host int) int {
		if host == c.Replicas {
			return 1
		}
		return host % len(roundTrips)
	}
	c.SetDelays(func(from, to int) time.Duration { return roundTrips[site(from)][site(to)] * time.Millisecond / 2 })
	loads := []string{"--outstanding 1", "--outstanding 100 --clients 10", "--outstanding 1000"}
	part := min(c.o.length/time.Duration(len(loads)), 20*time.Second)
	for i := 0; time.Duration(i)*part < c.o.length-part/2; i++ {
		flags := loads[i%len(loads)]
		l, err := c.bench(ctx, fmt.Sprintf("%s --warmup 0s --duration %v", flags, part))
		if err != nil {
			return err
		}
		if i < len(loads) {
			r.show("write with "+flags+", ms", l.Latency.P50/1000)
		}
	}
	return noViewChange(ctx, c, r)
}
