//go:build linux

// Command compare puts the same load on a cluster of this repository's replicas and on an
// etcd cluster, by turns, and prints how they compare:
//
//	go -C tools/compare run .                              five rounds, about six minutes
//	go -C tools/compare run . --rounds 1 --duration 1s     does it work here?
//	go -C tools/compare run . --json /tmp/figures.json --plot /tmp/plot.svg
//
// Either cluster tolerates one faulty node: four replicas one that lies, three etcd nodes
// one that stopped. Both have their default settings, without keys or TLS, and sync every
// write to disk. Every node is a process of its own on this machine, and so is the load:
// "pbft bench" for the replicas, the same closed loop with etcd's Go client for etcd.
//
// Other work on the machine changes a single figure more than what is compared, so the
// systems take turns, and the table has medians of all rounds and the ratio within a round.
// It also has the CPU time of a request, of all processes of a system and its load.
//
// The data lies in a temporary folder, which TMPDIR moves to another disk. To leave some
// CPUs to others, start it as: taskset -c 0-3 go -C tools/compare run .
//
// Exit codes: 0 measured, 1 failed, 2 for a wrong command line, 130 after a signal.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

const (
	exitFailed = 1
	exitUsage  = 2
	exitSignal = 130
)

// options are the flags.
type options struct {
	rounds   int
	duration time.Duration
	warmup   time.Duration
	json     string
	plot     string
	tls      bool
}

func (o *options) define(fs *flag.FlagSet) {
	fs.IntVar(&o.rounds, "rounds", 5, "how often each load is put on each system")
	fs.DurationVar(&o.duration, "duration", 5*time.Second, "length of the measured part of a load")
	fs.DurationVar(&o.warmup, "warmup", 2*time.Second, "length of the part before it")
	fs.StringVar(&o.json, "json", "", "write all figures to this `FILE`; a relative name starts at tools/compare")
	fs.StringVar(&o.plot, "plot", "", "draw the throughput to this `FILE`, as SVG")
	fs.BoolVar(&o.tls, "tls", false, "give the replicas keys, so that they use TLS; etcd stays without")
	fs.Usage = func() {
		fmt.Fprintln(fs.Output(), "usage: go -C tools/compare run . [flags]\n\nflags:")
		fs.PrintDefaults()
	}
}

func (o *options) check(args []string) error {
	switch {
	case len(args) > 0:
		return fmt.Errorf("%q is no flag: there are only flags, -h lists them", args[0])
	case o.rounds < 1:
		return fmt.Errorf("--rounds is %d, allowed are 1 and more", o.rounds)
	case o.duration < 100*time.Millisecond:
		return fmt.Errorf("--duration is %v, allowed are 100ms and more: CPU time is counted in steps of 10ms", o.duration)
	case o.warmup < 0:
		return fmt.Errorf("--warmup is %v, allowed are 0 and more", o.warmup)
	}
	return nil
}

func main() {
	if len(os.Args) == 3 {
		if part, ok := parts[os.Args[1]]; ok {
			exit(part(os.Args[2]))
		}
	}
	var o options
	fs := flag.NewFlagSet("compare", flag.ExitOnError)
	o.define(fs)
	_ = fs.Parse(os.Args[1:]) // ends the program after an error
	if err := o.check(fs.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(exitUsage)
	}
	endWithGoRun()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	err := run(ctx, &o)
	if ctx.Err() != nil {
		os.Exit(exitSignal)
	}
	exit(err)
}

// parts are what this program also does in processes of its own. Each takes one argument,
// in JSON.
var parts = map[string]func(string) error{"node": runNode, "load": runLoad}

func exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(exitFailed)
	}
	os.Exit(0)
}
