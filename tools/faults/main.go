//go:build linux

// Command faults starts clusters of replica processes, puts them under load, injects faults, and reports whether the
// service survived. A cluster has four replicas, one of which may be Byzantine, or seven replicas, two of which are:
//
//	go -C tools run ./faults                    all cases except the long ones, about 20 minutes
//	go -C tools run ./faults kill loss          only these two cases
//	go -C tools run ./faults crash --rounds 5   kill replicas at random, sometimes all at once
//	go -C tools run ./faults liar-victim        one Byzantine replica out of four, for five minutes
//	go -C tools run ./faults -h                 list the cases and the flags
//
// Each case runs on its own cluster and prints one line. A case fails if:
//   - nothing was acknowledged for twice the view change timeout;
//   - a request took that long, or failed;
//   - a running replica lacks an acknowledged operation or executed one twice;
//   - the running replicas differ from each other; or
//   - a replica that was away does not catch up in time.
//
// The exit code is 0 if every case passed, 1 if one failed, 2 for an invalid command line, and 130 after a signal.
//
// The cases that disconnect a replica need the ip command and network namespaces, and therefore either root or a kernel
// that lets ordinary users create namespaces. All their addresses live inside namespaces, which disappear when the
// processes in them exit.
//
// To add a case, start with the table in cases.go and the actions in steps.go. run.go runs a case and judges it.
package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

const (
	exitFailed = 1
	exitUsage  = 2
	exitSignal = 130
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
	seed     uint64 // seed drives the random choices of the cases that use the recorder.
	requests uint64 // requests is the number of requests in the bounded case.
	inside   bool   // inside is set if this process already runs in a case's namespace.
}

// args returns the flags to pass to a copy of this program that runs in a namespace.
func (o *options) args() []string {
	flags := args("--inside --duration=%v --rate=%g --seed=%d --keep=%t", o.duration, o.rate, o.seed, o.keep)
	for _, line := range o.settings {
		flags = append(flags, "--set", line)
	}
	return append(flags, "--bin", o.bin, "--dir", o.dir)
}

func (o *options) define(fs *flag.FlagSet) {
	fs.StringVar(&o.bin, "bin", "",
		"`DIR` with the prebuilt programs server, client, recorder and, for cases with liars, liar-server (default: "+
			"build them)")
	fs.BoolVar(&o.keep, "keep", false, "keep the configurations, logs and data, and print their location")
	fs.DurationVar(&o.duration, "duration", 0, fmt.Sprintf("duration of each case's load, at least 10s; some cases take "+
		"several times as long (default %v, or %v for cases with one liar)", usualDuration, liarDuration))
	fs.Float64Var(&o.rate, "rate", 1000, "requests per second, in addition to the probe's 150; the case terminate has "+
		"its own rate")
	fs.Func("set", "a `LINE` for pbft.yaml, such as 'ckpt_interval: 10'; may be repeated", func(line string) error {
		o.settings = append(o.settings, line)
		return nil
	})
	fs.StringVar(&o.dir, "dir", "", "`DIR` in which to keep configurations and logs (default: a temporary directory)")
	fs.IntVar(&o.rounds, "rounds", 200, "number of rounds in the case crash")
	fs.Uint64Var(&o.seed, "seed", 0, "random seed for the cases crash, rolling-disk, disks-lost and members (default: "+
		"a new one, which the first two of these print)")
	fs.Uint64Var(&o.requests, "requests", 10_000_000, "number of requests in the case bounded")
	fs.BoolVar(&o.inside, "inside", false, "internal: this process runs one case in its own network namespace")
	fs.Usage = func() {
		fmt.Fprintln(fs.Output(), "usage: go -C tools run ./faults [flags] [CASE…]\n\ncases:")
		for _, f := range faults {
			long := ""
			if f.long {
				long = " (slow: runs only if named)"
			}
			fmt.Fprintf(fs.Output(), "  %-12s %s%s\n", f.name, f.what, long)
		}
		fmt.Fprintln(fs.Output(), "\nflags:")
		fs.PrintDefaults()
	}
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == launchArg {
		fail(launch(os.Args[2:])) // launch returns only if it fails.
	}
	var o options
	fs := flag.NewFlagSet("faults", flag.ExitOnError)
	o.define(fs)
	names, _ := parse(fs, os.Args[1:]) // The flag set exits the program on an error.
	chosen, err := choose(names)
	if err == nil {
		err = o.check()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "faults:", err)
		os.Exit(exitUsage)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	ok, err := runAll(ctx, &o, chosen)
	interrupted := ctx.Err() != nil
	stop()
	switch {
	case interrupted:
		os.Exit(exitSignal)
	case err != nil:
		fail(err)
	case !ok:
		os.Exit(exitFailed)
	}
}

// parse parses the flags and returns the names of the cases. Flags may come before, between or after the names.
func parse(fs *flag.FlagSet, args []string) (names []string, err error) {
	for {
		if err := fs.Parse(args); err != nil {
			return nil, err
		}
		args = fs.Args()
		if len(args) == 0 {
			return names, nil
		}
		names, args = append(names, args[0]), args[1:]
	}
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

func fail(err error) {
	fmt.Fprintln(os.Stderr, "faults:", err)
	os.Exit(exitFailed)
}

// choose returns the named cases. If no names are given, it returns all cases except the long ones.
func choose(names []string) ([]fault, error) {
	if len(names) == 0 {
		return slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return f.long }), nil
	}
	var chosen []fault
	for _, name := range names {
		i := slices.IndexFunc(faults, func(f fault) bool { return f.name == name })
		if i < 0 {
			return nil, fmt.Errorf("unknown case %q; -h lists the cases", name)
		}
		chosen = append(chosen, faults[i])
	}
	return chosen, nil
}

// runAll runs the cases one after the other and reports whether all succeeded.
func runAll(ctx context.Context, o *options, chosen []fault) (bool, error) {
	if o.dir == "" {
		dir, err := os.MkdirTemp("", "faults-")
		if err != nil {
			return false, err
		}
		o.dir = dir
		if o.keep {
			defer fmt.Println("logs are in", dir)
		} else {
			defer func() { _ = os.RemoveAll(dir) }()
		}
	}
	if o.bin == "" {
		o.bin = o.dir
		if err := build(ctx, o.bin); err != nil {
			return false, err
		}
	}
	bin, err := filepath.Abs(o.bin) // A relative name without a slash would be looked up in PATH.
	if err != nil {
		return false, err
	}
	o.bin = bin
	ok := true
	for _, f := range chosen {
		run := runCase
		if (f.network || f.mounts) && !o.inside {
			run = runInNamespace
		}
		passed := run(ctx, o, &f)
		if ctx.Err() != nil {
			return false, nil
		}
		ok = passed && ok
	}
	return ok, nil
}

// build builds the server, the client, the lying server and the recorder from the main module.
func build(ctx context.Context, into string) error {
	for _, args := range [][]string{
		{"-C", "..", "build", "-o", into + "/", "./server", "./client"},
		{"-C", "..", "build", "-tags", "liar", "-o", filepath.Join(into, liarProgram), "./server"},
		append([]string{"-C", "..", "build", "-o", filepath.Join(into, recorderProgram)}, recorderSources...),
	} {
		if out, err := exec.CommandContext(ctx, "go", args...).CombinedOutput(); err != nil {
			return fmt.Errorf("go build: %w\n%sstart this tool with go -C tools run ./faults, or name prebuilt programs with "+
				"--bin",
				err, out)
		}
	}
	return nil
}
