//go:build linux

package main

import (
	"flag"
	"strconv"
	"testing"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

var crowdSize = flag.Int("crowd", 1200, "number of Go clients in BenchmarkCrowd")

// BenchmarkCrowd measures the longest wait in a crowd of Go clients, each of which has its own connections and makes
// one put at a time. PBFT_BIN may name a directory with the programs of another commit.
func BenchmarkCrowd(b *testing.B) {
	events := []struct {
		name string
		do   func(*scaleRun)
	}{
		{name: "undisturbed", do: func(*scaleRun) {}},
		{name: "killed", do: func(r *scaleRun) { r.Procs[int(r.metric(r.Replicas-1, "pbft_view"))%r.Replicas].Kill() }},
		{name: "handover", do: func(r *scaleRun) {
			_, err := r.Run(r.b.Context(), "pbft", "handover")
			r.must(err)
		}},
	}

	for _, event := range events {
		b.Run(event.name, func(b *testing.B) { measureCrowd(b, event.do) })
	}
}

func measureCrowd(b *testing.B, event func(*scaleRun)) {
	r := startScaleRun(b, cluster.Options{Replicas: 4, StartLimit: scaleLimit})
	r.must(r.Grant(b.Context(), "crowd", "--ids", strconv.Itoa(*crowdSize+1)))

	last := r.Replicas - 1
	executed := func() float64 { return r.metric(last, "pbft_executed_requests_total") }
	idle := executed()

	// The crowd must have settled on one stream each before anything is measured.
	const warmup = 20 * time.Second
	const duration = 20 * time.Second
	load, err := r.StartBench("--workload kv-put --connections %d --clients %[1]d --outstanding %[1]d "+
		"--warmup %v --duration %v", *crowdSize, warmup, duration)
	r.must(err)

	// The warm-up begins once every client has made one put. The count is doubled to allow for requests of the set-up
	// that this replica had not executed yet.
	r.must(cluster.Poll(b.Context(), 100*time.Millisecond, scaleLimit, func() (missing string, err error) {
		if executed() < idle+2*float64(*crowdSize) {
			missing = "the beginning of the warm-up"
		}
		return missing, load.Check()
	}))
	r.must(cluster.Sleep(b.Context(), warmup+duration/4))

	view := r.metric(last, "pbft_view")
	streams := r.metric(last, "pbft_client_streams")
	event(r)

	report, err := load.Report(b.Context(), scaleLimit)
	r.must(err)
	r.must(report.Failure())
	if report.Unanswered > 0 {
		b.Fatalf("%d puts were never answered, so the longest wait is over %.1f s", report.Unanswered, report.Latency.Max/1e6)
	}

	b.ReportMetric(0, "ns/op")
	b.ReportMetric(report.Start, "start-s")
	b.ReportMetric(report.Latency.Max/1e6, "longest-s")
	b.ReportMetric(report.Latency.P99/1e6, "p99-s")
	b.ReportMetric(report.Latency.P50/1e6, "median-s")
	b.ReportMetric(report.Throughput, "puts/s")
	b.ReportMetric(r.metric(last, "pbft_view")-view, "view-changes")
	b.ReportMetric(streams, "backup-streams-before")
}
