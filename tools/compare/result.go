//go:build linux

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/version"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// result holds the measurements of one shape.
type result struct {
	shape
	Rounds [2][]*figures // Rounds is indexed by system, in the order of names.
}

// medians holds one system's medians over all rounds.
type medians struct {
	Throughput float64 `json:"throughput_per_s"`
	P50        float64 `json:"p50_us"`
	P99        float64 `json:"p99_us"`
	CPU        float64 `json:"cpu_us_per_request"`
	Nodes      float64 `json:"nodes_cpu_us_per_request"`
	Primary    float64 `json:"primary_cpu_us_per_request"`
	Proxy      float64 `json:"proxy_cpu_us_per_request,omitempty"`
}

func mediansOf(rounds []*figures) medians {
	of := func(value func(*figures) float64) float64 {
		var all []float64
		for _, f := range rounds {
			all = append(all, value(f))
		}
		return cluster.Median(all)
	}
	return medians{
		Throughput: of(throughput), P50: of(p50),
		P99:     of(func(f *figures) float64 { return f.Latency.P99 }),
		CPU:     of(func(f *figures) float64 { return f.CPU.Total }),
		Nodes:   of(func(f *figures) float64 { return f.CPU.Replicas }),
		Primary: of(func(f *figures) float64 { return f.CPU.Primary }),
		Proxy:   of(func(f *figures) float64 { return f.CPU.Proxy }),
	}
}

func throughput(f *figures) float64 { return f.Throughput }
func p50(f *figures) float64        { return f.Latency.P50 }

// ratio summarises pbft's value divided by the other system's, which is computed separately for each round.
type ratio struct {
	Median   float64 `json:"median"`
	Least    float64 `json:"least"`
	Greatest float64 `json:"greatest"`
}

func (r *result) ratio(value func(*figures) float64) ratio {
	var all []float64
	for i, f := range r.Rounds[0] {
		all = append(all, value(f)/value(r.Rounds[1][i]))
	}
	return spreadOf(all)
}

func spreadOf(values []float64) ratio {
	return ratio{Median: cluster.Median(values), Least: slices.Min(values), Greatest: slices.Max(values)}
}

func (r ratio) String() string { return fmt.Sprintf("%.2f (%.2f-%.2f)", r.Median, r.Least, r.Greatest) }

// write prints the table, and writes the file that was asked for.
func write(o *options, results []*result, mixes []*mix, failovers []failover) error {
	if len(results) > 0 {
		if _, err := os.Stdout.Write(table(o, results)); err != nil {
			return err
		}
	}
	if err := printMixes(os.Stdout, mixes); err != nil {
		return err
	}
	printFailovers(os.Stdout, failovers)

	if o.json == "" {
		return nil
	}
	text, err := report(o, results, mixes, failovers)
	if err != nil {
		return err
	}
	return writeFile(o.json, text)
}

// tryFile checks that an output file can be created, so that a bad name is noticed before the measurement rather than
// after it. It does nothing if name is empty.
func tryFile(name string) error {
	if name == "" {
		return nil
	}
	f, err := os.OpenFile(name, os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	return f.Close()
}

// writeFile writes a file and prints its absolute path, because a relative name is resolved against this tool's
// directory and not the user's.
func writeFile(name string, text []byte) error {
	name, err := filepath.Abs(name)
	if err != nil {
		return err
	}
	if err := os.WriteFile(name, text, 0o644); err != nil {
		return err
	}
	progress("wrote %s", name)
	return nil
}

// report returns all figures as JSON.
func report(o *options, results []*result, mixes []*mix, failovers []failover) ([]byte, error) {
	type system struct {
		Medians medians    `json:"medians"`
		Rounds  []*figures `json:"rounds"`
	}
	type row struct {
		shape
		Systems    map[string]*system `json:"systems,omitempty"`
		Throughput *ratio             `json:"throughput_ratio,omitempty"`
		P50        *ratio             `json:"p50_ratio,omitempty"`
	}
	all := struct {
		Etcd      string     `json:"etcd_version"`
		Rounds    int        `json:"rounds"`
		Duration  float64    `json:"duration_s"`
		Warmup    float64    `json:"warmup_s"`
		Keys      int        `json:"keys"`
		TLS       bool       `json:"tls"`
		Tuned     bool       `json:"one_thread_each"`
		Shapes    []row      `json:"loads"`
		Mixes     []*mix     `json:"consortium,omitempty"`
		Failovers []failover `json:"failovers,omitempty"`
	}{
		Etcd:      version.Version,
		Rounds:    o.rounds,
		Duration:  o.duration.Seconds(),
		Warmup:    o.warmup.Seconds(),
		Keys:      keyCount,
		TLS:       o.tls,
		Tuned:     o.tune,
		Mixes:     mixes,
		Failovers: failovers,
	}

	for _, r := range results {
		t := r.ratio(throughput)
		p := r.ratio(p50)
		x := row{shape: r.shape, Throughput: &t, P50: &p, Systems: map[string]*system{}}
		for i, name := range r.names() {
			x.Systems[name] = &system{Medians: mediansOf(r.Rounds[i]), Rounds: r.Rounds[i]}
		}
		all.Shapes = append(all.Shapes, x)
	}
	text, err := json.MarshalIndent(all, "", "  ")
	return append(text, '\n'), err
}

func microseconds(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }
