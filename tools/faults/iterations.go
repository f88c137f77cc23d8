//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
)

const (
	loopKeys       = 1_000_000
	loopOpSize     = 100 // loopOpSize is the size of an operation, in bytes.
	loopLoadFactor = 12  // The load lasts this many times --duration.
	loopLimit      = 30 * time.Minute
	// longestIteration bounds one iteration of a replica's event loop.
	longestIteration = 20 * time.Millisecond
	loadTimeout      = 10 * time.Minute
)

// testLoopLatency checks that no iteration of a replica's event loop takes too long. Any work on the million keys must
// be done outside the loop, or in small pieces.
func testLoopLatency(ctx context.Context, c *trial) error {
	if err := c.storeKeys(ctx); err != nil {
		return err
	}
	if err := c.waitForAgreement(ctx); err != nil {
		return err
	}
	before := c.statuses(ctx)
	length := loopLoadFactor * c.o.duration
	load := fmt.Sprintf("--workload kv-put --prefix k --overwrite --keys %d --size %d", loopKeys, loopOpSize)
	if err := c.startBench(length, 10*c.o.rate, load); err != nil {
		return err
	}
	r := c.result
	requests, _ := c.finishBench(ctx, length)
	r.note = fmt.Sprintf("%d requests in %v; longest iteration in ms, under load and since the start:", requests, length)
	for i, now := range c.statuses(ctx) {
		was := &before[i]
		if now.err != nil || was.err != nil {
			r.fail("replica %d has no status: before the load %v, after it %v", i, was.err, now.err)
			continue
		}
		low, high := now.Turns.since(&was.Turns)
		r.note += fmt.Sprintf(" [%d: %s, %s; batches %d to %d]",
			i, between(low, high), millis(now.Turns.longest()), was.LastExecuted, now.LastExecuted)
		if low >= longestIteration || (low != high && high > longestIteration) {
			r.fail("replica %d had an iteration of %s ms, but the limit is %v", i, between(low, high), longestIteration)
		}
		if now.Saved == was.Saved {
			r.fail("replica %d has saved no state: the load was too short", i)
		}
	}
	return nil
}

// storeKeys stores each of the keys that pbft bench uses.
func (c *trial) storeKeys(ctx context.Context) error {
	const clients, inFlight = 4, 2048
	loader, err := c.startLoader()
	if err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	context.AfterFunc(ctx, loader.Kill)
	var wg sync.WaitGroup
	for first := range inFlight {
		wg.Go(func() {
			op := operation{Client: fmt.Sprintf("%s/load-%d", c.Client, first%clients)}
			for key := first; key < loopKeys && ctx.Err() == nil; key += inFlight {
				op.Op = fmt.Sprintf("put k%06d %s", key, strings.Repeat("x", loopOpSize))[:loopOpSize]
				if done, err := loader.Do(op); !done.Known {
					fail(cmp.Or(err, errors.New(done.Error)))
				}
			}
		})
	}
	defer time.AfterFunc(loadTimeout, func() { fail(fmt.Errorf("storing the keys took over %v", loadTimeout)) }).Stop()
	wg.Wait()
	return context.Cause(ctx)
}

func millis(d time.Duration) string { return fmt.Sprintf("%.1f", d.Seconds()*1000) }

func between(low, high time.Duration) string {
	if low == high {
		return millis(high)
	}
	return millis(low) + " to " + millis(high)
}
