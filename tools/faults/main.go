//go:build linux

// Command faults starts clusters of replica processes, puts them under load, injects faults, and reports whether the
// service survived. A cluster has four replicas, one of which may be Byzantine, or seven replicas, two of which are:
//
//	go -C tools run ./faults                    all cases except the long ones, about 30 minutes
//	go -C tools run ./faults kill loss          only these two cases
//	go -C tools run ./faults crash --rounds 5   kill replicas at random, sometimes all at once
//	go -C tools run ./faults liar-victim        one Byzantine replica out of four, for five minutes
//	go -C tools run ./faults -h                 list the cases and the flags
//
// Each case runs on its own cluster and prints one line. Beside the load, callers write with idempotency keys and
// repeat their calls, others read, and a mirror follows the store. Some writes rely on numbers. A case fails if:
//   - nothing was acknowledged for twice the view change timeout;
//   - a request took that long, or failed;
//   - a running replica lacks an acknowledged operation or executed one twice;
//   - the running replicas differ from each other;
//   - a read was stale, or the mirror declared a copy exact that was not; or
//   - a replica that was away does not catch up in time.
//
// The limits on pauses grow if the machine itself stalls (stalls.go). The cases in delay.go have limits of their own.
// In the cases with locks, fencing numbers must rise, and the times at which two holders' checks say "held" must not
// overlap.
//
// The exit code is 0 if every case passed, 1 if one failed, 2 for an invalid command line, and 130 after a signal.
//
// Unless its name says "keyless", a case has keys, TLS and signed requests. The cases that break links need the ip
// command and network namespaces, and therefore root; an ordinary user can run them under "unshare -rn" if the kernel
// allows that.
//
// To add a case, start with the table in cases.go and the actions in steps.go. run.go runs a case and judges it.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// options holds the command-line flags.
type options struct {
	bin      string
	dir      string // dir is the directory for logs and configuration files.
	keep     bool
	duration time.Duration // duration is the length of the load. Zero selects the case's default.
	rate     float64
	settings []string
	rounds   int    // rounds is the number of rounds in the crash case.
	seed     uint64 // seed drives the random choices of the cases that record every operation.
	requests uint64 // requests is the number of requests in the bounded case.

	programs cluster.Programs
}

func (o *options) define(fs *flag.FlagSet) {
	fs.StringVar(&o.bin, "bin", "", "`DIR` with pbftd, pbft and, for cases with liars, liar (default: build them)")
	fs.BoolVar(&o.keep, "keep", false, "keep the configurations, logs and data, and print their location")
	fs.DurationVar(&o.duration, "duration", 0, fmt.Sprintf("duration of each case's load, at least 10s; some cases take "+
		"several times as long (default: about %v, or %v for the cases liar-NAME)", usualDuration, liarDuration))
	fs.Float64Var(&o.rate, "rate", 1000, "requests per second, in addition to the probe's 150; the case terminate has "+
		"its own rate")
	fs.Func("set", "a `LINE` for pbft.yaml, such as 'ckpt_interval: 10'; may be repeated", func(line string) error {
		o.settings = append(o.settings, line)
		return nil
	})
	fs.StringVar(&o.dir, "dir", "", "`DIR` in which to keep configurations and logs (default: a temporary directory)")
	fs.IntVar(&o.rounds, "rounds", 200, "number of rounds in the case crash")
	fs.Uint64Var(&o.seed, "seed", 0, "random seed for the cases crash, rolling-disk and disks-lost (default: "+
		"a new one, which the first two of these print)")
	fs.Uint64Var(&o.requests, "requests", 10_000_000, "number of requests in the case bounded")
}

func main() {
	var o options
	fs := flag.NewFlagSet("faults", flag.ExitOnError)
	o.define(fs)
	chosen, err := cluster.Parse(fs, os.Args[1:], faults, describe)
	if err == nil {
		err = o.check()
	}
	if chosen == nil {
		chosen = slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return f.long })
	}

	cluster.Main("faults", err, func(ctx context.Context, scratch string) error {
		return runAll(ctx, &o, chosen, scratch)
	})
}

func describe(f fault) (name, about string) {
	if f.long {
		return f.name, f.what + " (slow: runs only if named)"
	}
	return f.name, f.what
}

func (o *options) check() error {
	switch {
	case o.duration != 0 && o.duration < 10*time.Second:
		return fmt.Errorf("--duration must be at least 10s, to leave time for a view change, got %v", o.duration)
	case !(o.rate >= 1 && o.rate <= 1e6):
		return fmt.Errorf("--rate must be between 1 and 1000000, got %v", o.rate)
	case o.rounds < 1:
		return fmt.Errorf("--rounds must be at least 1, got %d", o.rounds)
	case o.requests < 100:
		return fmt.Errorf("--requests must be at least 100, got %d", o.requests)
	}
	for o.seed == 0 {
		o.seed = rand.Uint64N(1_000_000_000)
	}
	return nil
}

// runAll runs the cases one after the other.
func runAll(ctx context.Context, o *options, chosen []fault, scratch string) (err error) {
	if o.dir == "" && o.keep {
		o.dir = scratch + "-kept"
		defer fmt.Println("logs are in", o.dir)
	}
	if o.dir, err = filepath.Abs(cmp.Or(o.dir, scratch)); err != nil {
		return err
	}

	names := []string{"pbftd", "pbft", "loader"}
	if slices.ContainsFunc(chosen, func(f fault) bool { return f.lie != "" }) {
		names = append(names, "liar")
	}
	for _, f := range chosen {
		names = append(names, f.programs...)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	o.programs, err = cluster.Source{Prebuilt: o.bin}.Programs(ctx, scratch, names...)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(o.dir, 0o755); err != nil {
		return err
	}

	var failed []string
	for _, f := range chosen {
		if ctx.Err() == nil && !runCase(ctx, o, &f) {
			failed = append(failed, f.name)
		}
	}
	if failed != nil {
		return fmt.Errorf("these cases failed: %s", strings.Join(failed, " "))
	}
	return nil
}
