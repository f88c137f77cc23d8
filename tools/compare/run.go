//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// system is one of the clusters that are compared.
type system interface {
	fill(context.Context) error
	measure(context.Context, *load) (*figures, error)
}

// names holds the names of the systems, in the order used in results.
var names = [2]string{"pbft", "etcd"}

// run starts the systems, measures them and reports the results. It leaves no process or data behind.
func (o *options) run(ctx context.Context, dir string) (err error) {
	for _, name := range []string{o.json, o.plot} {
		if err := tryFile(name); err != nil {
			return err
		}
	}
	warnOfMemory(dir)
	progress("building pbftd, pbft and etcd")
	if o.programs, err = (cluster.Source{}).Programs(ctx, dir, "pbftd", "pbft", "etcd"); err != nil {
		return err
	}
	if o.tune {
		if o.tune, err = shareCPUs(); err != nil {
			return err
		}
	}
	return o.with(ctx, filepath.Join(dir, "etcd"), "", startEtcd, func(reference system) error {
		direct, err := o.compare(ctx, dir, false, reference)
		if err != nil {
			return err
		}
		proxied, err := o.compare(ctx, dir, true, reference)
		if err != nil {
			return err
		}
		return write(o, append(direct, proxied...))
	})
}

// with starts a system in the given directory, stores a value under every key, calls use, and stops the system.
func (o *options) with(ctx context.Context, dir, app string,
	start func(context.Context, *cluster.Cluster) (system, error), use func(system) error) error {
	name := filepath.Base(dir)
	progress("%s: starting, and storing %d keys", name, keys)
	c, err := cluster.New(ctx, cluster.Options{
		Dir: dir, Programs: o.programs, Replicas: replicas, App: app, NoKeys: !o.tls, Env: threads(),
		StartLimit: 30 * time.Second,
	})
	if err != nil {
		return err
	}
	defer c.Close()
	s, err := start(ctx, c)
	if err == nil {
		err = s.fill(ctx)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return use(s)
}

// compare measures either the proxied shapes or the direct ones. It starts replicas only if any of them are selected.
func (o *options) compare(ctx context.Context, dir string, proxied bool, reference system) ([]*result, error) {
	var results []*result
	for _, s := range shapesNamed(o.only) {
		if s.Proxied == proxied {
			results = append(results, &result{shape: s})
		}
	}
	if len(results) == 0 {
		return nil, nil
	}
	app, start := "kv", startReplicas
	if proxied {
		app, start = "etcd", startProxied
	}
	return results, o.with(ctx, filepath.Join(dir, "pbft-"+app), app, start, func(own system) error {
		return measureAll(ctx, o, [2]system{own, reference}, results)
	})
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
