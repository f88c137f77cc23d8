//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// A scenario is one experiment on a new cluster.
type scenario struct {
	name, about string
	delay       time.Duration // delay is the one-way delay between the hosts, unless a flag overrides it.
	run         func(context.Context, *trial, *report) error

	local bool // local leaves out the emulator.
	// prepare, if it is not nil, selects an application other than kv.
	prepare func(context.Context, *options, *cluster.Options) error
}

var scenarios = []scenario{
	{
		name: "latency", delay: 50 * time.Millisecond, run: latency,
		about: "writes, reads and commands, in one-way delays (d) of 50 ms",
	},
	{
		name: "overload", delay: 25 * time.Millisecond, run: overload,
		about: "1,000 puts of 1 KiB in flight over links of 20 Mbit/s",
	},
	{
		name: "large", delay: 25 * time.Millisecond, run: largeValues,
		about: "three puts of 1 MB in flight over links of 20 Mbit/s",
	},
	{
		name: "thin", delay: 25 * time.Millisecond, run: thinLinks,
		about: "f+1 backups with links of 5 Mbit/s, and the others with 50",
	},
	{
		name: "starved", run: starved,
		about: "100 and 1,000 puts of 4 KiB in flight, with a tenth of a CPU per replica",
	},
	{
		name: "catchup", delay: 25 * time.Millisecond, run: catchUp,
		about: "a replica that missed 50 MB, over a link of 100 Mbit/s",
	},
	{
		name: "slow", delay: 50 * time.Millisecond, run: slowAtOnce,
		about: "a primary whose packets take 800 ms longer",
	},
	{
		name: "creeping", delay: 50 * time.Millisecond, run: slowByDegrees,
		about: "a primary whose packets take 10 ms longer every second",
	},
	{
		name: "unequal", run: unequal,
		about: "a healthy cluster in Singapore, Virginia, Frankfurt and Oregon",
	},
	{
		name: "ledger", local: true, prepare: goLedger, run: transfers,
		about: "transfers in the ledger that is written in Go, on the loopback device",
	},
	{
		name: "program", local: true, prepare: programLedger, run: transfers,
		about: "transfers in the ledger that is a program, on the loopback device",
	},
	{
		name: "ledger-far", delay: 50 * time.Millisecond, prepare: goLedger, run: transfers,
		about: "transfers in the ledger that is written in Go, with one-way delays of 50 ms",
	},
	{
		name: "program-far", delay: 50 * time.Millisecond, prepare: programLedger, run: transfers,
		about: "transfers in the ledger that is a program, with one-way delays of 50 ms",
	},
}

// runIn runs the scenario with its files in dir, and leaves nothing behind.
func (s *scenario) runIn(ctx context.Context, o *options, dir string) (err error) {
	defer func() { _ = os.RemoveAll(dir) }()

	setup := cluster.Options{
		Dir: dir, Programs: o.programs, Replicas: o.replicas, App: "kv", Settings: []string{o.settings},
		Emulated:   !s.local,
		StartLimit: time.Minute, Env: []string{"GOMAXPROCS="}, // Each process has as many threads as it would by default.
	}
	if s.prepare != nil {
		if err := s.prepare(ctx, o, &setup); err != nil {
			return err
		}
	}

	c := &trial{o: o}
	c.Cluster, err = cluster.New(ctx, setup)
	if err != nil {
		return err
	}
	defer c.Close()

	if c.Emulated {
		c.setDistance(cmp.Or(o.delay, s.delay))
	}
	if err := c.Start(ctx); err != nil {
		return err
	}
	r := report{out: os.Stdout}
	err = s.run(ctx, c, &r)
	if c.Emulated {
		r.show("mean lateness of the emulator, ms", c.Lateness().Seconds()*1000)
	}
	return errors.Join(append(r.missed, err)...)
}

// A report prints the figures of a scenario, and collects those that miss their limits.
type report struct {
	out    io.Writer
	missed []error
}

// show prints a figure that has no limit.
func (r *report) show(name string, value float64) { fmt.Fprintf(r.out, "  %-48s %8.2f\n", name, value) }

func (r *report) atMost(name string, value, limit float64) {
	r.judge(name, value, value <= limit, fmt.Sprint("at most ", limit))
}

func (r *report) atLeast(name string, value, limit float64) {
	r.judge(name, value, value >= limit, fmt.Sprint("at least ", limit))
}

func (r *report) judge(name string, value float64, met bool, limit string) {
	verdict := "ok"
	if !met {
		verdict = "MISSED"
		r.missed = append(r.missed, fmt.Errorf("%s must be %s, got %.2f", name, limit, value))
	}
	fmt.Fprintf(r.out, "  %-48s %8.2f  %-14s %s\n", name, value, limit, verdict)
}

// noViewChange reports the cluster's view, which must still be the first.
func noViewChange(ctx context.Context, c *trial, r *report) error {
	view, err := c.highest(ctx, "pbft_view")
	if err == nil {
		r.atMost("view changes", view, 0)
	}
	return err
}
