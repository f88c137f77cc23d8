//go:build linux

package cluster

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"syscall"
	"time"
)

// The kernel kills a child process when the thread that started it exits, and a child inherits that thread's settings.
// The main goroutine therefore keeps the first thread, which lives as long as the program.
func init() { runtime.LockOSThread() }

// Main runs a tool and exits. If invalid is not nil, it reports that fault in the command line, and exits with code 2.
// Otherwise it calls run with a scratch directory, which it removes afterwards. The exit code is then 0 on success, 1
// on failure, and 130 after a signal.
func Main(tool string, invalid error, run func(ctx context.Context, scratch string) error) {
	exitIf := func(err error, code int) {
		if err != nil {
			fmt.Fprintf(os.Stderr, "%s: %v\n", tool, err)
			os.Exit(code)
		}
	}
	exitIf(invalid, 2)
	if parent, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", os.Getppid())); string(parent) == "go\n" {
		// "go run" exits on SIGTERM without passing the signal on, so ask the kernel to do that.
		_, _, _ = syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_SET_PDEATHSIG, uintptr(syscall.SIGTERM), 0)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	scratch, err := os.MkdirTemp("", tool+"-")
	exitIf(err, 1)
	err = run(ctx, scratch)
	_ = os.RemoveAll(scratch)
	exitIf(context.Cause(ctx), 130)
	exitIf(err, 1)
	os.Exit(0)
}

// Parse parses a tool's command line, on which flags may come before, between or after the names of entries of the
// tool's table. It returns the named entries. describe returns the name of an entry, and its line in the help text.
func Parse[T any](fs *flag.FlagSet, args []string, table []T, describe func(T) (name, about string)) ([]T, error) {
	byName := map[string]T{}
	help := ""
	for _, entry := range table {
		name, about := describe(entry)
		byName[name] = entry
		help += fmt.Sprintf("  %-17s %s\n", name, about)
	}
	fs.Usage = func() {
		fmt.Fprintf(fs.Output(), "usage: go -C tools run ./%s [flags] [NAME…]\n\nnames:\n%s\nflags:\n", fs.Name(), help)
		fs.PrintDefaults()
	}

	for chosen := []T(nil); ; args = fs.Args()[1:] {
		if err := fs.Parse(args); err != nil || fs.NArg() == 0 {
			return chosen, err
		}
		entry, known := byName[fs.Arg(0)]
		if !known {
			return nil, fmt.Errorf("unknown name %q; -h lists the names", fs.Arg(0))
		}
		chosen = append(chosen, entry)
	}
}

// Median returns the middle value, or the mean of the two middle values.
func Median[T ~int64 | ~float64](values []T) T {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// Sleep waits for d, or until ctx ends.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}

// Poll calls check at the given interval until it returns an error or an empty string. Any other string describes what
// is still missing, and becomes part of the error if limit passes or ctx ends.
func Poll(ctx context.Context, interval, limit time.Duration, check func() (missing string, err error)) error {
	for end := time.Now().Add(limit); ; {
		missing, err := check()
		switch {
		case err != nil || missing == "":
			return err
		case time.Now().After(end):
			return fmt.Errorf("after %v, %s", limit, missing)
		}
		if err := Sleep(ctx, interval); err != nil {
			return fmt.Errorf("%w: %s", err, missing)
		}
	}
}
