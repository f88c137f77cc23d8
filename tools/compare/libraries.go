//go:build linux

package main

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// A language is one in which both systems have a client library.
type language string

const (
	python     language = "Python"
	typescript language = "TypeScript"
)

// libraryShapes returns the loads that are made through the libraries for a language.
func libraryShapes(in language) []shape {
	all := []shape{
		{Name: "1 get", InFlight: 1, Reads: true},
		{Name: "50 gets", InFlight: 50, Reads: true},
		{Name: "200 gets", InFlight: 200, Reads: true},
		{Name: "1 put", InFlight: 1, Grouped: true},
		{Name: "50 puts", InFlight: 50, Grouped: true},
		{Name: "200 puts", InFlight: 200, Grouped: true},
		{Name: "50 ungrouped puts", InFlight: 50},
	}
	for i := range all {
		all[i].Name = fmt.Sprintf("library for %s, %s", in, all[i].Name)
		all[i].Library = in
		all[i].Connections = 1
	}
	return all
}

// buildGenerators builds the load generators that the selected shapes need, in the given directory.
func (o *options) buildGenerators(ctx context.Context, dir string) error {
	o.generators = map[language]string{}
	for _, s := range shapesNamed(o.only) {
		if s.Library == "" || o.generators[s.Library] != "" {
			continue
		}

		progress("building the load generator for %s", s.Library)
		out := filepath.Join(dir, string(s.Library))
		if err := cluster.System(ctx, "bash", "libraries/run", "build", o.libraries, out, string(s.Library)); err != nil {
			return err
		}
		o.generators[s.Library] = filepath.Join(out, "load")
	}
	return nil
}

// generators holds the load generators of one system.
type generators map[language]*generator

func (o *options) startGenerators(c *cluster.Cluster) (all generators, err error) {
	all = generators{}
	for in, program := range o.generators {
		if all[in], err = startGenerator(c, string(in), program); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// measure completes an order, which so far only says how to connect, and has the load's generator carry it out.
func (all generators) measure(ctx context.Context, t target, l *load, o order) (*figures, error) {
	o.Reads = l.Reads
	o.Keys = keyCount
	for i := range l.InFlight {
		o.Fillers = append(o.Fillers, newWorker(nil, l.Seed, i).value[len(key(0)):])
	}
	return all[l.Library].measure(ctx, t, l, o)
}

// libraryReplicas is a cluster of replicas that run kv, and are called through our libraries.
type libraryReplicas struct {
	*cluster.Cluster
	generators generators
}

func (o *options) startLibraryReplicas(ctx context.Context, c *cluster.Cluster) (system, error) {
	if _, err := startReplicas(ctx, c); err != nil {
		return nil, err
	}
	all, err := o.startGenerators(c)
	return &libraryReplicas{Cluster: c, generators: all}, err
}

func (r *libraryReplicas) fill(ctx context.Context) error { return fillStore(ctx, r.Dir) }

func (r *libraryReplicas) measure(ctx context.Context, l *load) (*figures, error) {
	t, err := replicasTarget(ctx, r.Cluster)
	if err != nil {
		return nil, err
	}

	// Each instance of a library has a client id of its own.
	id := fmt.Sprintf("%s/%s", r.Client, l.Library)
	if l.Grouped {
		id += "-grouped"
	}
	return r.generators.measure(ctx, *t, l, order{ClientID: id, Grouped: l.Grouped})
}

// libraryEtcd is a cluster of etcd nodes that are called through etcd's libraries.
type libraryEtcd struct {
	*etcd
	generators generators
}

func (o *options) startLibraryEtcd(ctx context.Context, c *cluster.Cluster) (system, error) {
	nodes, err := startEtcdNodes(ctx, c, true)
	if err != nil {
		return nil, err
	}
	all, err := o.startGenerators(c)
	return &libraryEtcd{etcd: nodes, generators: all}, err
}

func (e *libraryEtcd) measure(ctx context.Context, l *load) (*figures, error) {
	if err := e.aimAtLeader(ctx); err != nil {
		return nil, err
	}
	return e.generators.measure(ctx, e.target, l, order{URL: e.Endpoint, Certificate: e.Certificate})
}

// warmUpNode runs each load for Node.js once on both systems, without measuring it. Node.js compiles a function fully
// only after thousands of calls, so it needs far longer than the usual warm-up to reach its speed.
func warmUpNode(ctx context.Context, o *options, systems [2]system, results []*result) error {
	for _, r := range results {
		if r.Library != typescript || o.nodeWarmup == 0 {
			continue
		}

		for at, s := range systems {
			f, err := s.measure(ctx, &load{shape: r.shape, Duration: o.nodeWarmup})
			if err != nil {
				return fmt.Errorf("%s, %s: %w", r.names()[at], r.Name, err)
			}
			progress("warm-up, %s, %s: %.0f/s", r.Name, r.names()[at], f.Throughput)
		}
	}
	return nil
}
