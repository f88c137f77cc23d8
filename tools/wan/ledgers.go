//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// These scenarios give the same load to examples/ledger and to examples/programs/ledger.star.

// accounts is the number of accounts at each of the two banks.
const accounts = 1000

// goLedger makes the replicas run the server of examples/ledger.
func goLedger(ctx context.Context, o *options, c *cluster.Options) error {
	built, err := o.build(ctx, "ledger")
	c.App = "ledger"
	c.Programs = cluster.Programs{"pbftd": built["ledger"], "pbft": c.Programs["pbft"]}
	return err
}

// programLedger makes the replicas run programs.
func programLedger(_ context.Context, _ *options, c *cluster.Options) error {
	c.App = "program"
	return nil
}

// transfers measures transfers between two banks, each of which also pays a fee.
func transfers(ctx context.Context, c *trial, r *report) error {
	if c.App == "program" {
		source, err := filepath.Abs("../examples/programs/ledger.star") // The tool runs in the directory tools.
		if err != nil {
			return err
		}
		if _, err := c.Run(ctx, "pbft", "program", "propose", source); err != nil {
			return err
		}
	}

	if _, err := openBank(ctx, c, "south"); err != nil {
		return err
	}
	north, err := openBank(ctx, c, "north")
	if err != nil {
		return err
	}

	for _, load := range []struct {
		inFlight int
		length   time.Duration
	}{{inFlight: 1, length: 3 * time.Second}, {inFlight: 4000, length: 12 * time.Second}} {
		if err := north.measure(ctx, c, r, load.inFlight, load.length); err != nil {
			return err
		}
	}
	return noViewChange(ctx, c, r)
}

// A bank is a client of the ledger.
type bank struct {
	name   string
	loader *cluster.Loader
}

// openBank grants a bank its key, opens its accounts, and pays money into them.
func openBank(ctx context.Context, c *trial, name string) (*bank, error) {
	built, err := c.o.build(ctx, "loader")
	if err != nil {
		return nil, err
	}
	if err := c.Grant(ctx, name); err != nil {
		return nil, err
	}
	loader, err := c.StartLoader(built["loader"], c.Path("pbft.yaml"), c.Path(name+".pem"))
	if err != nil {
		return nil, err
	}

	b := &bank{name: name, loader: loader}
	return b, concurrently(accounts, func(i int) error {
		if _, err := b.submit("open %s/%d", name, i); err != nil {
			return err
		}
		_, err := b.submit("deposit %s/%d 1000000000", name, i)
		return err
	})
}

// submit executes an operation, which must succeed, and returns its latency.
func (b *bank) submit(format string, args ...any) (time.Duration, error) {
	op, err := b.loader.Do(cluster.Operation{Client: b.name, Op: fmt.Sprintf(format, args...), Timeout: time.Minute})
	if err == nil && op.Result != "OK" {
		err = fmt.Errorf("%s: %s%s", op.Op, op.Result, op.Error)
	}
	return time.Duration(op.Return - op.Call), err
}

// measure keeps a number of transfers in flight, and reports their rate, their latency and their cost.
func (b *bank) measure(ctx context.Context, c *trial, r *report, inFlight int, length time.Duration) error {
	before, err := meanCPU(c)
	if err != nil {
		return err
	}

	// The rate leaves out the time after the end, in which a few stragglers may keep an idle cluster waiting.
	var inTime atomic.Int64
	began := time.Now()
	latencies := make([][]time.Duration, inFlight)
	err = concurrently(inFlight, func(worker int) error {
		for i := worker; time.Since(began) < length && ctx.Err() == nil; i++ {
			latency, err := b.submit("transfer %s/%d south/%d %d", b.name, 7*i%accounts, 13*i%accounts, 1+i%900)
			if err != nil {
				return err
			}
			latencies[worker] = append(latencies[worker], latency)
			if time.Since(began) < length {
				inTime.Add(1)
			}
		}
		return ctx.Err()
	})
	if err != nil {
		return err
	}

	after, err := meanCPU(c)
	if err != nil {
		return err
	}

	all := slices.Concat(latencies...)
	count := float64(len(all))
	load := fmt.Sprintf("%d in flight: ", inFlight)
	r.show(load+"transfers/s", float64(inTime.Load())/length.Seconds())
	r.show(load+"median latency, ms", cluster.Median(all).Seconds()*1e3)
	r.show(load+"a replica's CPU per transfer, µs", (after-before).Seconds()*1e6/count)
	return nil
}

// meanCPU returns the CPU time that the replicas have used so far, on average.
func meanCPU(c *trial) (time.Duration, error) {
	var total time.Duration
	for _, replica := range c.Procs {
		used, _, err := cluster.Usage(replica.Cmd.Process.Pid)
		if err != nil {
			return 0, err
		}
		total += used
	}
	return total / time.Duration(len(c.Procs)), nil
}

// concurrently makes n calls of f at once. If any of them fail, it returns the first few errors.
func concurrently(n int, f func(i int) error) error {
	failures := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { failures[i] = f(i) })
	}
	wg.Wait()

	failures = slices.DeleteFunc(failures, func(err error) bool { return err == nil })
	return errors.Join(failures[:min(len(failures), 3)]...)
}
