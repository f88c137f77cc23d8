//go:build linux

// Command wan measures a cluster with keys across an emulated wide-area network:
//
//	go -C tools run ./wan                     every scenario, about ten minutes
//	go -C tools run ./wan overload catchup    two of them
//	go -C tools run ./wan -for 10m unequal    ten minutes at unequal distances
//
// Each host is a network namespace with the kernel's own TCP, and this program carries the IP packets between them with
// a delay and at a limited rate. No traffic leaves these namespaces. The tool needs root, /dev/net/tun and the ip
// command.
//
// "make wan" also runs the scenario "entrances", which is part of tools/compare because it needs etcd.
//
// Each scenario prints its figures beside their limits. The figures are measurements, not tests: if the emulator
// reports that its packets were more than a few milliseconds late, the machine was too busy.
//
// The exit code is 0 if all figures are within their limits, 1 if not, 2 for an invalid command line, and 130 after a
// signal.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// options holds the command-line flags.
type options struct {
	bin      string
	settings string
	replicas int
	delay    time.Duration
	length   time.Duration
	programs cluster.Programs
	scratch  string // scratch is the directory in which programs are built.
}

func main() {
	var o options
	fs := flag.NewFlagSet("wan", flag.ExitOnError)
	fs.StringVar(&o.bin, "bin", "", "`DIR` with the programs pbftd, pbft and, if needed, ledger (default: build them)")
	fs.StringVar(&o.settings, "settings", "", "`YAML` to add to pbft.yaml")
	fs.IntVar(&o.replicas, "replicas", 4, "`number` of replicas")
	fs.DurationVar(&o.delay, "delay", 0, "one-way delay between any two hosts (default: that of the scenario)")
	fs.DurationVar(&o.length, "for", time.Minute, "length of the scenario \"unequal\"")

	chosen, err := cluster.Parse(fs, os.Args[1:], scenarios, func(s scenario) (string, string) { return s.name, s.about })
	if err == nil {
		err = o.check()
	}
	if chosen == nil {
		chosen = scenarios
	}

	cluster.Main("wan", err, func(ctx context.Context, scratch string) error {
		return run(ctx, &o, chosen, scratch)
	})
}

func (o *options) check() error {
	switch {
	case o.replicas < 4 || o.replicas > 16:
		return fmt.Errorf("-replicas must be between 4 and 16, got %d", o.replicas)
	case o.delay < 0 || o.delay > time.Second:
		return fmt.Errorf("-delay must be between 0 and 1s, got %v", o.delay)
	case o.length < time.Second:
		return fmt.Errorf("-for must be at least 1s, got %v", o.length)
	}
	return nil
}

// build finds or builds the named programs.
func (o *options) build(ctx context.Context, names ...string) (cluster.Programs, error) {
	return cluster.Source{Prebuilt: o.bin}.Programs(ctx, o.scratch, names...)
}

// run runs each scenario on a network and a cluster of its own.
func run(ctx context.Context, o *options, chosen []scenario, dir string) (err error) {
	o.scratch = dir
	if o.programs, err = o.build(ctx, "pbftd", "pbft"); err != nil {
		return err
	}
	var failures []error
	for i, s := range chosen {
		fmt.Printf("%s: %s\n", s.name, s.about)
		if err := s.runIn(ctx, o, filepath.Join(dir, fmt.Sprint(i))); err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", s.name, err))
		}
		if ctx.Err() != nil {
			break
		}
	}
	return errors.Join(failures...)
}
