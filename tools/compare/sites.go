//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// delay is the one-way delay between any two emulated sites.
const delay = 50 * time.Millisecond

// A column is one entrance in the table of sites.
type column struct {
	name     string
	language language
}

const (
	curlColumn = "curl"
	etcdColumn = "etcd"
)

// columnsNamed returns the columns whose name contains text.
func columnsNamed(text string) []column {
	all := []column{
		{name: curlColumn, language: golang},
		{name: "Go", language: golang},
		{name: "Python", language: python},
		{name: "TypeScript", language: typescript},
		{name: etcdColumn, language: golang},
	}
	return slices.DeleteFunc(all, func(c column) bool { return !strings.Contains(c.name, text) })
}

// A visitor calls a system through one entrance, from one site.
type visitor struct {
	column
	connection
	host int

	*generator                      // generator is the visitor's latest process.
	samples    map[string][]float64 // samples holds its figures, by the name of their row.
}

// sites is one system at emulated sites, with those who call it.
type sites struct {
	*cluster.Cluster
	o *options

	// visitors has two for each column. The first is at the site of a backup or follower, and the second at its own.
	visitors []*visitor
	// writer is at the site of the primary or leader. It stores the keys, and keeps one busy.
	writer *visitor
	// unchanged returns an error if another node has taken the lead, which may have moved it to a visitor's site.
	unchanged func() error
}

// measureSites measures the selected entrances between emulated sites, and prints their table.
func (o *options) measureSites(ctx context.Context, dir string) (err error) {
	var ours, etcds []column
	for _, c := range columnsNamed(o.only) {
		if err := o.buildGenerator(ctx, dir, c.language); err != nil {
			return err
		}
		if c.name == etcdColumn {
			etcds = append(etcds, c)
		} else {
			ours = append(ours, c)
		}
	}
	if o.programs, err = (cluster.Source{Prebuilt: o.bin}).Programs(ctx, dir, "pbftd", "pbft", "etcd"); err != nil {
		return err
	}

	ourVisitors, err := o.visit(ctx, filepath.Join(dir, "pbft"), ours, (*sites).startReplicas)
	if err != nil {
		return err
	}
	etcdsVisitors, err := o.visit(ctx, filepath.Join(dir, "etcd"), etcds, (*sites).startEtcd)
	if err != nil {
		return err
	}

	fmt.Printf("Latencies are in one-way delays of %v. Each cell is for a caller at a backup's site / at its own.\n\n%s",
		delay, sitesTable(slices.Concat(ourVisitors, etcdsVisitors)))
	return nil
}

// visit starts a system in dir, and measures every row of the given columns.
func (o *options) visit(ctx context.Context, dir string, columns []column,
	start func(*sites, context.Context, []column) error) (_ []*visitor, err error) {
	if len(columns) == 0 {
		return nil, nil
	}

	s := &sites{o: o}
	if s.Cluster, err = o.newCluster(ctx, dir, "kv"); err != nil {
		return nil, err
	}
	defer s.Close()

	s.SetDelays(func(int, int) time.Duration { return delay })
	if err := start(s, ctx, columns); err != nil {
		return nil, err
	}
	if err := s.fill(ctx); err != nil {
		return nil, err
	}

	name := filepath.Base(dir)
	for _, r := range rows {
		progress("%s: %s", name, r.name)
		if err := r.measure(ctx, s, r.name); err != nil {
			return nil, fmt.Errorf("%s, %s: %w", name, r.name, err)
		}
	}
	progress("%s: the emulator was %v late on average; above a few ms, the machine was too busy", name, s.Lateness())
	return s.visitors, s.unchanged()
}

// startReplicas starts the replicas. Each visitor has a key of its own, and curl has a proxy at its site.
func (s *sites) startReplicas(ctx context.Context, columns []column) error {
	const primary, backup = 0, 1
	if err := s.Start(ctx); err != nil {
		return err
	}

	for _, c := range columns {
		for site, host := range []int{backup, cluster.Clients} {
			v := &visitor{column: c, host: host, samples: map[string][]float64{}}
			s.visitors = append(s.visitors, v)
			v.ClientID = fmt.Sprint(strings.ToLower(c.name), site)
			if err := s.Grant(ctx, v.ClientID); err != nil {
				return err
			}

			if c.name == curlColumn {
				v.Proxy = "127.0.0.1:8400"
				if _, err := startProxy(ctx, s.Cluster, host, v.Proxy); err != nil {
					return err
				}
			}
		}
	}

	s.writer = &visitor{column: column{language: golang}, connection: connection{ClientID: "writer"}, host: primary}
	s.unchanged = func() error {
		status, err := s.Votes(ctx, backup)
		if err == nil && status.View > 0 {
			return errors.New("the replicas have replaced their primary; measure again on an idle machine")
		}
		return err
	}
	return s.Grant(ctx, s.writer.ClientID)
}

// startEtcd starts etcd. A visitor calls the node at its site if there is one, and otherwise the leader.
func (s *sites) startEtcd(ctx context.Context, columns []column) error {
	nodes, err := startEtcdNodes(ctx, s.Cluster, true)
	if err != nil {
		return err
	}
	leader := slices.Index(nodes.endpoints, nodes.Endpoint)
	follower := (leader + 1) % members

	newVisitor := func(host, node int) *visitor {
		to := connection{URL: nodes.endpoints[node], Certificate: nodes.Certificate}
		return &visitor{column: columns[0], connection: to, host: host, samples: map[string][]float64{}}
	}
	s.visitors = []*visitor{newVisitor(follower, follower), newVisitor(cluster.Clients, leader)}
	s.writer = newVisitor(leader, leader)

	s.unchanged = func() error {
		now, err := nodes.leader(ctx)
		if err == nil && now != nodes.Endpoint {
			return errors.New("etcd has replaced its leader; measure again on an idle machine")
		}
		return err
	}
	return nil
}

// restart gives a visitor a new process.
func (s *sites) restart(ctx context.Context, v *visitor) (err error) {
	if v.generator != nil {
		v.Kill()
	}
	v.generator, err = s.o.startGenerator(ctx, s.Cluster, v.host, v.language)
	return err
}

// fill starts the writer, and has it store a value under every key.
func (s *sites) fill(ctx context.Context) error {
	if err := s.restart(ctx, s.writer); err != nil {
		return err
	}
	fill := order{Call: fillCall, Keys: siteKeys, Count: 1, Fillers: shape{}.fillers(0, siteKeys)}
	_, _, err := s.writer.run(ctx, fill)
	return err
}

// run carries out an order with a count. It returns the latencies of the calls, and the time for the whole order,
// which includes creating the client. Both are in one-way delays. It fails if any call does.
func (v *visitor) run(ctx context.Context, o order) (latencies []float64, whole float64, err error) {
	o.connection = v.connection
	began := time.Now()
	if err := v.begin(ctx, o); err != nil {
		return nil, 0, err
	}
	whole = float64(time.Since(began)) / float64(delay)

	r, err := v.end(ctx)
	if err != nil {
		return nil, 0, err
	}
	if err := v.failure(r.Errors); err != nil {
		return nil, 0, err
	}

	for _, call := range r.Calls {
		latencies = append(latencies, float64(call[1]-call[0])/microseconds(delay))
	}
	return latencies, whole, nil
}

// failure returns an error if any of the visitor's calls has failed.
func (v *visitor) failure(errors map[string]int) error {
	if len(errors) > 0 {
		return fmt.Errorf("calls through %s have failed: %v", cmp.Or(v.name, "the writer's client"), errors)
	}
	return nil
}
