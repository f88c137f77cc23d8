//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// system is one of the clusters that are compared.
type system interface {
	fill(context.Context) error
	measure(context.Context, *load) (*figures, error)
}

// run starts the systems, measures them and reports the results. It leaves no process or data behind.
func (o *options) run(ctx context.Context, dir string) (err error) {
	if err := tryFile(o.json); err != nil {
		return err
	}
	warnOfMemory(dir)
	if o.wan {
		return o.measureSites(ctx, dir)
	}

	if err := o.build(ctx, dir); err != nil {
		return err
	}
	if o.against != "" {
		other := *o
		other.bin, other.generators = "", nil
		other.tree, other.libraries = o.against, o.against
		o.other = &other
		if err := other.build(ctx, filepath.Join(dir, "other")); err != nil {
			return err
		}
	}
	if o.tune {
		if o.tune, err = shareCPUs(); err != nil {
			return err
		}
	}
	var all []*result
	for i, kind := range slices.CompactFunc(o.shapes(), shape.sameSystems) {
		if kind.needsKeys() && !o.tls {
			progress("%s: skipped with the rest of its set, which needs keys", kind.Name)
			continue
		}

		results, err := o.compare(ctx, filepath.Join(dir, fmt.Sprint(i)), kind)
		if err != nil {
			return err
		}
		all = append(all, results...)
	}

	if o.against != "" {
		return write(o, all, nil, nil)
	}

	mixes, err := o.measureConsortium(ctx, dir)
	if err != nil {
		return err
	}
	failovers, err := o.measureFailovers(ctx, dir)
	if err != nil {
		return err
	}
	return write(o, all, mixes, failovers)
}

// shapes returns the selected shapes.
func (o *options) shapes() []shape {
	all := shapesNamed(o.only)
	if o.against == "" {
		return all
	}

	for i := range all {
		all[i].Against = true
	}
	return slices.DeleteFunc(all, func(s shape) bool { return s.Comet }) // The first set has the same loads.
}

// build provides the programs and the load generators that the selected loads need.
func (o *options) build(ctx context.Context, dir string) (err error) {
	programs := []string{"pbftd", "pbft"}
	if o.against == "" {
		if len(failoversNamed(o.only)) > 0 {
			programs = append(programs, "etcd")
		}
		for _, s := range o.shapes() {
			programs = append(programs, s.names()[1])
			if s.Command != "" {
				programs = append(programs, "etcdctl")
			}
		}
	}
	programs = slices.Compact(slices.Sorted(slices.Values(programs)))

	if o.bin == "" {
		progress("building %s", strings.Join(programs, ", "))
	}
	if o.programs, err = (cluster.Source{Prebuilt: o.bin, Tree: o.tree}).Programs(ctx, dir, programs...); err != nil {
		return err
	}

	for _, s := range o.shapes() {
		if s.Library == "" || !o.tls {
			continue
		}
		if err := o.buildGenerator(ctx, dir, s.Library); err != nil {
			return err
		}
	}
	return nil
}

func (o *options) newCluster(ctx context.Context, dir, app string) (*cluster.Cluster, error) {
	return cluster.New(ctx, cluster.Options{
		Dir: dir, Programs: o.programs, Replicas: replicas, App: app, NoKeys: !o.tls, Env: threads(),
		Emulated:   o.wan,
		StartLimit: 30 * time.Second,
	})
}

// with starts a system in the given directory, fills it if kind needs that, calls use, and stops the system.
func (o *options) with(ctx context.Context, dir, app string, kind shape, start starter, use func(system) error) error {
	name := filepath.Base(dir)
	progress("%s: starting", name)
	c, err := o.newCluster(ctx, dir, app)
	if err != nil {
		return err
	}
	defer c.Close()
	s, err := start(ctx, c)
	if err == nil && kind.needsValues() {
		err = s.fill(ctx)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return use(s)
}

// compare starts the two systems that kind needs, and measures all selected shapes that run on them.
func (o *options) compare(ctx context.Context, dir string, kind shape) (results []*result, err error) {
	for _, s := range o.shapes() {
		if s.sameSystems(kind) {
			results = append(results, &result{shape: s})
		}
	}

	app, start, startOther := o.starters(kind)
	second := o
	if o.other != nil {
		second = o.other
		_, startOther, _ = second.starters(kind)
	}

	return results, second.with(ctx, filepath.Join(dir, kind.names()[1]), app, kind, startOther, func(other system) error {
		return o.with(ctx, filepath.Join(dir, "pbft-"+app), app, kind, start, func(own system) error {
			return measureAll(ctx, o, [2]system{own, other}, results)
		})
	})
}

// A starter starts a system in a cluster's directory.
type starter func(context.Context, *cluster.Cluster) (system, error)

// starters returns the replicas' application for a shape, and how the two systems are started.
func (o *options) starters(kind shape) (app string, ours, theirs starter) {
	switch {
	case kind.Proxied:
		return "etcd", startProxied, startEtcd
	case kind.Served:
		return "kv", startServed, startEtcdForPlainText
	case kind.Library != "":
		return "kv", o.startLibraryReplicas, o.startLibraryEtcd
	case kind.Comet:
		return "kv", startReplicas, startComet
	}
	return "kv", startReplicas, startEtcd
}

// measureAll measures every shape on both systems in every round. The system that goes first alternates from round to
// round.
func measureAll(ctx context.Context, o *options, systems [2]system, results []*result) error {
	if err := warmUpNode(ctx, o, systems, results); err != nil {
		return err
	}

	for round := range o.rounds {
		for _, r := range results {
			for turn := range systems {
				at := (round + turn) % len(systems)
				l := load{shape: r.shape, Seed: round + 1, Warmup: o.warmup, Duration: o.duration}
				f, err := systems[at].measure(ctx, &l)
				if err != nil {
					return fmt.Errorf("%s, %s: %w", r.names()[at], r.Name, err)
				}
				r.Rounds[at] = append(r.Rounds[at], f)
				progress("round %d of %d, %s, %s: %.0f/s", round+1, o.rounds, r.Name, r.names()[at], f.Throughput)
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
