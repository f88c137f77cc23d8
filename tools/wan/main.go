//go:build linux

// Command wan measures a cluster with keys across an emulated wide-area network:
//
//	go -C tools run ./wan                     every scenario, about eight minutes
//	go -C tools run ./wan overload catchup    two of them
//	go -C tools run ./wan -for 10m unequal    ten minutes at unequal distances
//
// Each host is a network namespace, and this program carries the IP packets between them with a delay and at a limited
// rate. The hosts use the kernel's own TCP, so handshakes, slow start and loss cost as much as they do between real
// sites. No traffic leaves these namespaces. The tool needs root, /dev/net/tun and the ip command.
//
// Each scenario prints its figures beside their limits. The figures are measurements, not tests: if the emulator
// reports that its packets were more than a few milliseconds late, the machine was too busy.
//
// The exit code is 0 if all figures are within their limits, 1 if not, and 2 for an invalid command line.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

// options holds the command-line flags.
type options struct {
	bin      string
	settings string
	replicas int
	delay    time.Duration
	length   time.Duration
}

func main() {
	var o options
	flag.StringVar(&o.bin, "bin", "", "`DIR` with the programs pbftd and pbft (default: build them)")
	flag.StringVar(&o.settings, "settings", "", "`YAML` to add to pbft.yaml")
	flag.IntVar(&o.replicas, "replicas", 4, "`number` of replicas")
	flag.DurationVar(&o.delay, "delay", 0, "one-way delay between any two hosts (default: that of the scenario)")
	flag.DurationVar(&o.length, "for", time.Minute, "length of the scenario \"unequal\"")
	flag.Usage = usage
	flag.Parse()
	chosen, err := o.choose(flag.Args())
	if err != nil {
		fmt.Fprintln(os.Stderr, "wan:", err)
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err = run(ctx, &o, chosen)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "wan:", err)
		os.Exit(1)
	}
}

func usage() {
	w := flag.CommandLine.Output()
	fmt.Fprint(w, "usage: go -C tools run ./wan [flags] [scenario ...]\n\nscenarios:\n")
	for _, s := range scenarios {
		fmt.Fprintf(w, "  %-10s %s\n", s.name, s.about)
	}
	fmt.Fprint(w, "\nflags:\n")
	flag.PrintDefaults()
}

// choose checks the flags, and returns the scenarios with the given names, or all of them.
func (o *options) choose(names []string) ([]scenario, error) {
	switch {
	case o.replicas < 4 || o.replicas > 16:
		return nil, fmt.Errorf("-replicas must be between 4 and 16, got %d", o.replicas)
	case o.delay < 0 || o.delay > time.Second:
		return nil, fmt.Errorf("-delay must be between 0 and 1s, got %v", o.delay)
	case o.length < time.Second:
		return nil, fmt.Errorf("-for must be at least 1s, got %v", o.length)
	case len(names) == 0:
		return scenarios, nil
	}
	var chosen []scenario
	for _, name := range names {
		i := slices.IndexFunc(scenarios, func(s scenario) bool { return s.name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no scenario %q; -h lists the scenarios, and flags must come first", name)
		}
		chosen = append(chosen, scenarios[i])
	}
	return chosen, nil
}

// run runs each scenario on a network and a cluster of its own.
func run(ctx context.Context, o *options, chosen []scenario) error {
	dir, err := os.MkdirTemp("", "wan-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	if o.bin, err = programs(ctx, o.bin, dir); err != nil {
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

// programs returns the directory that holds pbftd and pbft. If given is empty, it builds them into scratch.
func programs(ctx context.Context, given, scratch string) (string, error) {
	if given != "" {
		return filepath.Abs(given)
	}
	output, err := exec.CommandContext(ctx, "go", "-C", "..", "build", "-o", scratch+"/", "./cmd/...").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("build the programs (start this tool with \"go -C tools run ./wan\"): %w\n%s", err, output)
	}
	return scratch, nil
}
