//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// system is one of the two clusters.
type system interface {
	startAll(context.Context) error
	fill(context.Context) error
	measure(context.Context, *load) (*figures, error)
	close()
}

// names holds the names of the systems, in the order used in results.
var names = [2]string{"pbft", "etcd"}

// run starts both systems, measures them and reports the results. It leaves no process or data behind.
func run(ctx context.Context, o *options) error {
	for _, name := range []string{o.json, o.plot} {
		if err := tryFile(name); err != nil {
			return err
		}
	}
	dir, err := os.MkdirTemp("", "compare-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	warnOfMemory(dir)
	ours := &pbft{cluster: cluster{dir: filepath.Join(dir, names[0])}, bin: filepath.Join(dir, "bin"), tls: o.tls}
	nodes := &etcd{cluster: cluster{dir: filepath.Join(dir, names[1])}, tls: o.tls}
	for _, d := range []string{ours.bin, ours.dir, nodes.dir} {
		if err := os.Mkdir(d, 0o755); err != nil {
			return err
		}
	}
	progress("building pbftd and pbft")
	if err := ours.build(ctx); err != nil {
		return err
	}
	if o.tune {
		if o.tune, err = shareCPUs(); err != nil {
			return err
		}
	}
	systems := [2]system{ours, nodes}
	for i, s := range systems {
		defer s.close()
		progress("%s: starting, and putting values to %d keys", names[i], keys)
		if err := s.startAll(ctx); err != nil {
			return fmt.Errorf("%s: %w", names[i], err)
		}
		if err := s.fill(ctx); err != nil {
			return fmt.Errorf("%s: %w", names[i], err)
		}
	}
	results, err := measureAll(ctx, o, systems)
	if err != nil {
		return err
	}
	return write(o, results)
}

// measureAll measures every shape on both systems in every round. The system that goes first alternates from round to
// round.
func measureAll(ctx context.Context, o *options, systems [2]system) ([]*result, error) {
	var results []*result
	for _, s := range shapesNamed(o.only) {
		results = append(results, &result{shape: s})
	}
	for round := range o.rounds {
		for _, r := range results {
			for turn := range systems {
				at := (round + turn) % len(systems)
				f, err := systems[at].measure(ctx, &load{shape: r.shape, Seed: round + 1, Warmup: o.warmup, Duration: o.duration})
				if err != nil {
					return nil, fmt.Errorf("%s, %s: %w", names[at], r.Name, err)
				}
				r.Rounds[at] = append(r.Rounds[at], f)
				progress("round %d of %d, %s, %s: %.0f/s", round+1, o.rounds, r.Name, names[at], f.Throughput)
			}
		}
	}
	return results, nil
}

// progress prints a progress message to standard error, which keeps it separate from the results.
func progress(format string, values ...any) { fmt.Fprintf(os.Stderr, format+"\n", values...) }

// tmpfs is the type that statfs(2) reports for an in-memory file system.
const tmpfs = 0x01021994

// warnOfMemory warns if dir is on an in-memory file system, where syncs cost nothing.
func warnOfMemory(dir string) {
	var fs syscall.Statfs_t
	if syscall.Statfs(dir, &fs) == nil && fs.Type == tmpfs {
		progress("warning: %s is in memory, where a sync costs nothing: TMPDIR names a folder on a disk", dir)
	}
}
