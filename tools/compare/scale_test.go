//go:build linux

package main

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// These benchmarks show how costs grow with the cluster. Run them with -benchtime 1x, on an otherwise idle machine.

const scaleLimit = 3 * time.Minute

// A scaleRun is a cluster with keys that runs kv, unless its options name another application.
type scaleRun struct {
	*cluster.Cluster
	b    *testing.B
	seed int
}

func startScaleRun(b *testing.B, o cluster.Options) *scaleRun {
	r := &scaleRun{b: b}
	programs, err := cluster.Source{Prebuilt: os.Getenv("PBFT_BIN")}.Programs(b.Context(), b.TempDir(), "pbft", "pbftd")
	r.must(err)

	o.Dir = b.TempDir()
	o.Programs = programs
	o.App = cmp.Or(o.App, "kv")
	r.Cluster, err = cluster.New(b.Context(), o)
	r.must(err)
	b.Cleanup(r.Close)
	r.must(r.Start(b.Context()))
	r.must(r.Grant(b.Context(), "light", "--ids", "1000"))
	r.must(r.Grant(b.Context(), "load", "--ids", "1000"))
	return r
}

func (r *scaleRun) must(err error) {
	if r.b.Helper(); err != nil {
		r.b.Fatal(err)
	}
}

func (r *scaleRun) metric(i int, name string) float64 {
	value, err := r.Metric(r.b.Context(), i, name)
	r.must(err)
	return value
}

// puts starts a load of puts on new keys, and returns a function that waits for its report.
func (r *scaleRun) puts(client, flags string) func() *cluster.Report {
	r.Client, r.seed = client, r.seed+1
	p, err := r.StartBench("--workload kv-put --prefix k --overwrite --keys 100000000 --size 113 --warmup 0s "+
		"--seed %d %s", r.seed, flags)
	r.must(err)
	return func() *cluster.Report {
		report, err := p.Report(r.b.Context(), scaleLimit)
		r.must(cmp.Or(err, report.Failure()))
		return report
	}
}

// grow repeats a load until the state has at least the given size in bytes.
func (r *scaleRun) grow(size float64, flags string) {
	for r.metric(r.Replicas-1, "pbft_application_bytes") < size {
		r.puts("load", flags)()
	}
}

func (r *scaleRun) submit() {
	_, err := r.Run(r.b.Context(), "pbft", "submit", "put a b")
	r.must(err)
}

// restart starts a replica, and waits until it has executed what the last replica has.
func (r *scaleRun) restart(i int) {
	last := r.metric(r.Replicas-1, "pbft_last_executed")
	r.must(r.StartReplica(i))
	r.must(r.Await(r.b.Context(), func() error {
		if n, err := r.Metric(r.b.Context(), i, "pbft_last_executed"); n < last {
			return cmp.Or(err, fmt.Errorf("replica %d has executed %.0f of %.0f batches", i, n, last))
		}
		return nil
	}))
}

// used returns the CPU time of the running replicas, and the bytes that have crossed the loopback device.
func (r *scaleRun) used() (cpu time.Duration, bytes float64) {
	for _, p := range r.Procs {
		own, _, _ := cluster.Usage(p.Cmd.Process.Pid) // A replica that is down counts as 0.
		cpu += own
	}
	text, err := os.ReadFile("/sys/class/net/lo/statistics/tx_bytes")
	r.must(err)
	bytes, err = strconv.ParseFloat(strings.TrimSpace(string(text)), 64)
	r.must(err)
	return cpu, bytes
}

// measure logs what f costs, divided by the number of operations that it returns.
func (r *scaleRun) measure(name string, f func() uint64) {
	cpu, bytes := r.used()
	began := time.Now()
	n := float64(f())
	took := time.Since(began)
	cpuAfter, bytesAfter := r.used()
	r.b.Logf("%-12s %9.1f ms, %9.1f ms of CPU, %9.1f KB", name,
		took.Seconds()*1e3/n, (cpuAfter-cpu).Seconds()*1e3/n, (bytesAfter-bytes)/1e3/n)
}

func BenchmarkReplicas(b *testing.B) {
	for _, n := range []int{4, 13, 31} {
		b.Run(strconv.Itoa(n), func(b *testing.B) {
			r := startScaleRun(b, cluster.Options{Replicas: n, StartLimit: scaleLimit})
			r.measure("put", func() uint64 { return r.puts("load", "--outstanding 1 --duration 10s")().Requests })
			// A view change repeats the batches since the last checkpoint, so every cluster gets equally many.
			for r.metric(0, "pbft_last_executed") < 128 {
				r.puts("load", "--outstanding 1 --duration 2s")()
			}
			for int(r.metric(0, "pbft_last_executed"))%128/4 != 15 {
				r.submit()
			}

			// For one view_change_timeout after a write, the replicas still exchange the messages of an active cluster.
			time.Sleep(4 * time.Second)
			r.measure("idle second", func() uint64 { time.Sleep(5 * time.Second); return 5 })

			view := r.metric(n-1, "pbft_view")
			primary := int(view) % n
			r.Procs[primary].Kill()
			r.measure("view change", func() uint64 { r.submit(); return 1 })
			r.grow(1e7, "--outstanding 2000 --rate 10000 --duration 1s")
			r.measure("catch-up", func() uint64 { r.restart(primary); return 1 })
			r.measure("put of 4 KiB", func() uint64 {
				return r.puts("load", "--size 4096 --outstanding 64 --duration 3s")().Requests
			})
			b.Logf("view %.0f before the kill, and %.0f at the end", view, r.metric(n-1, "pbft_view"))
		})
	}
}
