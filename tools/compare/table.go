//go:build linux

package main

import (
	"bytes"
	"fmt"
	"strings"
	"text/tabwriter"

	"go.etcd.io/etcd/api/v3/version"
)

// about returns a one-line description of what was compared.
func about(o *options) string {
	with := "without keys"
	if o.tls {
		with = "with keys and TLS"
	}
	if o.tune {
		with += ", one thread each"
	}
	return fmt.Sprintf("%d PBFT replicas and %d etcd %s nodes on one machine, %s, synced to disk; medians of %d × %v",
		replicas, members, version.Version, with, o.rounds, o.duration)
}

// table formats the results, with one line per shape and system, followed by a list of any failed requests.
func table(o *options, results []*result) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "%s\nLatencies are in ms. CPU is the time of all processes, in µs per request.\n"+
		"Each ratio divides pbft by etcd within a round, and shows the median (lowest-highest).\n\n", about(o))
	var rows bytes.Buffer
	w := tabwriter.NewWriter(&rows, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "IN FLIGHT\tSYSTEM\tREQUESTS/S\tP50\tP99\tCPU\tRATIO OF REQUESTS/S\tRATIO OF P50")
	var remarks []string
	for _, r := range results {
		ratios := fmt.Sprintf("\t%v\t%v", r.ratio(throughput), r.ratio(p50))
		name := r.Name
		for i, system := range names {
			m := mediansOf(r.Rounds[i])
			fmt.Fprintf(w, "%s\t%s\t%.0f\t%.2f\t%.2f\t%.1f%s\n", name, system, m.Throughput, m.P50/1000, m.P99/1000, m.CPU,
				ratios)
			name, ratios = "", "\t\t" // Empty cells keep the columns aligned.
			remarks = append(remarks, failures(r, i)...)
		}
	}
	_ = w.Flush() // Writing to a buffer cannot fail.
	for row := range strings.Lines(rows.String()) {
		fmt.Fprintln(&b, strings.TrimRight(row, " \n"))
	}
	if len(remarks) > 0 {
		fmt.Fprintf(&b, "\n%s\n", strings.Join(remarks, "\n"))
	}
	return b.Bytes()
}

// failures returns a line for each round in which requests failed.
func failures(r *result, system int) (all []string) {
	for i, f := range r.Rounds[system] {
		if f.Errors > 0 {
			all = append(all, fmt.Sprintf("%s, %s, round %d: %d requests failed: %v",
				r.Name, names[system], i+1, f.Errors, f.ErrorTexts))
		}
	}
	return all
}
