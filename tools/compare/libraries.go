//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// A language is one in which both systems have a client library.
type language string

const (
	golang     language = "Go"
	python     language = "Python"
	typescript language = "TypeScript"
)

// libraryShapes returns the loads that are made through the libraries for a language.
func libraryShapes(in language) []shape {
	var all []shape
	if in != golang { // The first set has the loads of a single process in Go.
		all = []shape{
			{Name: "1 get", InFlight: 1, Reads: true},
			{Name: "50 gets", InFlight: 50, Reads: true},
			{Name: "200 gets", InFlight: 200, Reads: true},
			{Name: "1 put", InFlight: 1},
			{Name: "50 puts", InFlight: 50},
			{Name: "200 puts", InFlight: 200},
			{Name: "50 ungrouped puts", InFlight: 50, Ungrouped: true},
		}
	}
	all = append(all, shape{Name: "6 processes with 30 puts each", InFlight: 6 * 30, Connections: 6})
	return throughLibrary(in, all...)
}

// largeLibraryShapes returns the loads with large values for a language.
func largeLibraryShapes(in language) []shape {
	return throughLibrary(in,
		shape{Name: "1 large put", InFlight: 1, Large: true},
		shape{Name: "1 large get", InFlight: 1, Large: true, Reads: true})
}

// throughLibrary completes shapes that go through the libraries for a language.
func throughLibrary(in language, all ...shape) []shape {
	for i := range all {
		all[i].Name = fmt.Sprintf("library for %s, %s", in, all[i].Name)
		all[i].Library = in
		all[i].Connections = cmp.Or(all[i].Connections, 1)
	}
	return all
}

// buildGenerator builds the load generator for a language in the given directory, unless that has been done.
func (o *options) buildGenerator(ctx context.Context, dir string, in language) error {
	if o.generators == nil {
		o.generators = map[language]string{golang: "/proc/self/exe"}
	}
	if o.generators[in] != "" {
		return nil
	}

	progress("building the load generator for %s", in)
	out := filepath.Join(dir, string(in))
	o.generators[in] = filepath.Join(out, "load")
	return cluster.System(ctx, "bash", "libraries/run", "build", o.libraries, out, string(in))
}

// generators holds the load generators of one system, which are started when a load first needs them.
type generators struct {
	*options
	cluster *cluster.Cluster
	running map[language][]*generator
}

func (o *options) newGenerators(c *cluster.Cluster) *generators {
	return &generators{options: o, cluster: c, running: map[language][]*generator{}}
}

// measure puts a load on the target, with a process for each connection.
func (all *generators) measure(ctx context.Context, t target, l *load, to connection) (*figures, error) {
	for len(all.running[l.Library]) < l.Connections {
		g, err := all.startGenerator(ctx, all.cluster, cluster.Clients, l.Library)
		if err != nil {
			return nil, err
		}
		all.running[l.Library] = append(all.running[l.Library], g)
	}
	running := all.running[l.Library][:l.Connections]
	if !l.Large {
		return measureGenerators(ctx, running, t, l, order{connection: to, Keys: keyCount})
	}

	// These systems have not been filled, so the load has a single key, which gets its value first.
	fill := order{connection: to, Call: putCall, Keys: 1, Count: 1, Fillers: l.fillers(l.Seed, 1)}
	if err := running[0].begin(ctx, fill); err != nil {
		return nil, err
	}
	if _, err := running[0].end(ctx); err != nil {
		return nil, err
	}
	return measureGenerators(ctx, running, t, l, order{connection: to, Keys: 1})
}

// libraryReplicas is a cluster of replicas that run kv, and are called through our libraries.
type libraryReplicas struct {
	*cluster.Cluster
	generators *generators
	granted    map[string]bool
}

func (o *options) startLibraryReplicas(ctx context.Context, c *cluster.Cluster) (system, error) {
	return &libraryReplicas{Cluster: c, generators: o.newGenerators(c), granted: map[string]bool{}}, c.Start(ctx)
}

func (r *libraryReplicas) fill(ctx context.Context) error { return fillStore(ctx, r.Dir) }

func (r *libraryReplicas) measure(ctx context.Context, l *load) (*figures, error) {
	t, err := replicasTarget(ctx, r.Cluster)
	if err != nil {
		return nil, err
	}

	// Each set-up has a key of its own with the default grant, so that it does not meet the clients of other loads.
	to := connection{ClientID: strings.ToLower(fmt.Sprint(l.Library, "-", l.Connections))}
	to.Service = l.Library == golang
	if l.Ungrouped {
		to.ClientID += "-ungrouped"
		to.Ungrouped = true
	}
	if !r.granted[to.ClientID] {
		if err := r.Grant(ctx, to.ClientID); err != nil {
			return nil, err
		}
		r.granted[to.ClientID] = true
	}
	return r.generators.measure(ctx, *t, l, to)
}

// libraryEtcd is a cluster of etcd nodes that are called through etcd's libraries.
type libraryEtcd struct {
	*etcd
	generators *generators
}

func (o *options) startLibraryEtcd(ctx context.Context, c *cluster.Cluster) (system, error) {
	nodes, err := startEtcdNodes(ctx, c, true)
	return &libraryEtcd{etcd: nodes, generators: o.newGenerators(c)}, err
}

func (e *libraryEtcd) measure(ctx context.Context, l *load) (*figures, error) {
	if err := e.aimAtLeader(ctx); err != nil {
		return nil, err
	}
	return e.generators.measure(ctx, e.target, l, connection{URL: e.Endpoint, Certificate: e.Certificate})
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
