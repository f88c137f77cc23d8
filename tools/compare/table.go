//go:build linux

package main

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"go.etcd.io/etcd/api/v3/version"
)

// about returns a one-line description of what was compared.
func about(o *options, s shape) string {
	with := "without keys"
	if o.tls {
		with = "with keys and TLS"
	}
	if o.tune {
		with += ", one thread each"
	}
	other := fmt.Sprintf("%d etcd %s nodes", members, version.Version)
	switch {
	case s.Against:
		other = fmt.Sprintf("%d from %s", replicas, o.against)
	case s.Comet:
		other = fmt.Sprintf("%d CometBFT validators (clients without keys)", replicas)
	}
	return fmt.Sprintf("%d PBFT replicas and %s on one machine, %s, synced to disk; medians of %d × %v",
		replicas, other, with, o.rounds, o.duration)
}

// table formats the results, with one line per shape and system, followed by a list of any failed requests.
func table(o *options, results []*result) []byte {
	var b bytes.Buffer
	for i, r := range results {
		if i == 0 || r.Comet != results[i-1].Comet {
			fmt.Fprintln(&b, about(o, r.shape))
		}
	}
	if slices.ContainsFunc(results, func(r *result) bool { return r.Served }) {
		fmt.Fprintln(&b, `In the loads named "proxy", the callers of both systems use no TLS.`)
	}
	fmt.Fprint(&b, "Latencies are in ms. CPU is the time of all processes, in µs per request.\n"+
		"PROXY and NODES are the parts of it that the proxy and all nodes take; the rest is the load generator's.\n"+
		"PRIMARY is the part of NODES that the primary or leader takes, which predicts the limit on separate hosts.\n"+
		"Each ratio divides pbft by the other system within a round, and shows the median (lowest-highest).\n\n")
	var rows bytes.Buffer
	w := tabwriter.NewWriter(&rows, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "IN FLIGHT\tSYSTEM\tREQUESTS/S\tP50\tP99\tCPU\tPROXY\tNODES\tPRIMARY\t"+
		"RATIO OF REQUESTS/S\tRATIO OF P50")
	var remarks []string
	for _, r := range results {
		ratios := fmt.Sprintf("\t%v\t%v", r.ratio(throughput), r.ratio(p50))
		name := r.Name
		for i, system := range r.names() {
			m := mediansOf(r.Rounds[i])
			proxy := "-"
			if m.Proxy > 0 {
				proxy = fmt.Sprintf("%.1f", m.Proxy)
			}

			fmt.Fprintf(w, "%s\t%s\t%.0f\t%.2f\t%.2f\t%.1f\t%s\t%.1f\t%.1f%s\n",
				name, system, m.Throughput, m.P50/1000, m.P99/1000, m.CPU, proxy, m.Nodes, m.Primary, ratios)
			name = ""
			ratios = "\t\t" // Empty cells keep the columns aligned.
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
				r.Name, r.names()[system], i+1, f.Errors, f.ErrorTexts))
		}
	}
	return all
}
