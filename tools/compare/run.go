//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// system is one of the clusters that are compared.
type system interface {
	startAll(context.Context) error
	fill(context.Context) error
	measure(context.Context, *load) (*figures, error)
	close()
}

// names holds the names of the systems, in the order used in results.
var names = [2]string{"pbft", "etcd"}

// run starts the systems, measures them and reports the results. It leaves no process or data behind.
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
	bin := filepath.Join(dir, "bin")
	progress("building pbftd and pbft")
	if err := build(ctx, bin); err != nil {
		return err
	}
	if o.tune {
		o.tune, err = shareCPUs()
		if err != nil {
			return err
		}
	}
	in := func(name string) cluster { return cluster{dir: filepath.Join(dir, name)} }
	reference := &etcd{cluster: in("etcd"), tls: o.tls}
	defer reference.close()
	if err := prepare(ctx, reference, reference.dir); err != nil {
		return err
	}
	direct := &pbft{cluster: in("pbft-kv"), bin: bin, tls: o.tls, app: "kv"}
	results, err := compare(ctx, o, false, [2]system{direct, reference}, direct.dir)
	if err != nil {
		return err
	}
	behindProxy := &proxied{pbft: pbft{cluster: in("pbft-etcd"), bin: bin, tls: o.tls, app: "etcd"}}
	more, err := compare(ctx, o, true, [2]system{behindProxy, reference}, behindProxy.dir)
	if err != nil {
		return err
	}
	return write(o, append(results, more...))
}

// prepare starts a system in the given directory, and stores a value under every key.
func prepare(ctx context.Context, s system, dir string) error {
	name := filepath.Base(dir)
	progress("%s: starting, and storing %d keys", name, keys)
	err := os.Mkdir(dir, 0o755)
	if err == nil {
		err = s.startAll(ctx)
	}
	if err == nil {
		err = s.fill(ctx)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// compare measures either the proxied shapes or the direct ones. If any of them are selected, it starts the first
// system in dir, and stops that system afterwards.
func compare(ctx context.Context, o *options, proxied bool, systems [2]system, dir string) ([]*result, error) {
	var results []*result
	for _, s := range shapesNamed(o.only) {
		if s.Proxied == proxied {
			results = append(results, &result{shape: s})
		}
	}
	if len(results) == 0 {
		return nil, nil
	}
	defer systems[0].close()
	if err := prepare(ctx, systems[0], dir); err != nil {
		return nil, err
	}
	return results, measureAll(ctx, o, systems, results)
}

// measureAll measures every shape on both systems in every round. The system that goes first alternates from round to
// round.
func measureAll(ctx context.Context, o *options, systems [2]system, results []*result) error {
	for round := range o.rounds {
		for _, r := range results {
			for turn := range systems {
				at := (round + turn) % len(systems)
				l := load{shape: r.shape, Seed: round + 1, Warmup: o.warmup, Duration: o.duration}
				f, err := systems[at].measure(ctx, &l)
				if err != nil {
					return fmt.Errorf("%s, %s: %w", names[at], r.Name, err)
				}
				r.Rounds[at] = append(r.Rounds[at], f)
				progress("round %d of %d, %s, %s: %.0f/s", round+1, o.rounds, r.Name, names[at], f.Throughput)
			}
		}
	}
	return nil
}

// progress prints a progress message to standard error, which keeps it separate from the results.
func progress(format string, values ...any) { fmt.Fprintf(os.Stderr, format+"\n", values...) }

// slowDisk is the advice for a system that cannot be filled in time.
const slowDisk = "if this disk is too slow, set TMPDIR to a directory on another one"

// tmpfs is the type that statfs(2) reports for an in-memory file system.
const tmpfs = 0x01021994

// warnOfMemory warns if dir is on an in-memory file system, where syncs cost nothing.
func warnOfMemory(dir string) {
	var fs syscall.Statfs_t
	if syscall.Statfs(dir, &fs) == nil && fs.Type == tmpfs {
		progress("warning: %s is in memory, where a sync costs nothing; set TMPDIR to a directory on a disk", dir)
	}
}
