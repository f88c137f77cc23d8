//go:build linux

package main

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// These benchmarks show how costs grow with the state. Run them with -v -benchtime 1x -timeout 0.

var (
	smallKeysMB   = flag.Float64("small-keys-mb", 1000, "the final size of the state in BenchmarkState")
	largeValuesMB = flag.Float64("large-values-mb", 8000, "the size of the state in BenchmarkLargeValues")
	catchUpMB     = flag.Float64("catch-up-mb", 2000, "the size of the state in BenchmarkCatchUp")
)

// phaseLimit turns a phase that hangs into a failure.
const phaseLimit = time.Hour

// BenchmarkState fills one replica with keys of 9 bytes and values of 99, and restarts it at two sizes.
func BenchmarkState(b *testing.B) {
	r := startStateRun(b, 1)
	for _, size := range []float64{*smallKeysMB * 1e6 / 10, *smallKeysMB * 1e6} {
		r.phase("fill", func() { r.fill(size, "--size 113 --outstanding 20000") })
		r.killAndRestart()
	}
}

// BenchmarkLargeValues fills one replica with values of 1 to 10 KiB, and then restarts it, backs it up and restores it.
// It needs four times the size of the state in $TMPDIR.
func BenchmarkLargeValues(b *testing.B) {
	r := startStateRun(b, 1)
	r.phase("fill", func() { r.fillWithLargeValues(*largeValuesMB * 1e6) })
	r.killAndRestart()

	want := r.contents()
	r.phase("serve backup", func() { r.command("backup", "pbft", "backup", "state.pbft") })
	r.Procs[0].Kill()
	r.must(os.RemoveAll(r.Data(0)))

	vote := r.command("restore", "pbftd", "recover", "restore", "state.pbft", "-i", "0")
	r.must(os.WriteFile(r.Path("own.vote"), vote, 0o644))
	r.command("finish", "pbftd", "recover", "finish", "own.vote", "-i", "0")

	r.phase("first start", r.startAndWrite)
	if got := r.contents(); got != want {
		b.Fatalf("the restored cluster has %s, want %s", got, want)
	}
	b.Logf("both clusters have %s", want)
}

// BenchmarkCatchUp lets one of four replicas fetch a state with values of 1 to 10 KiB, while a client keeps writing.
func BenchmarkCatchUp(b *testing.B) {
	const lagging = 3
	r := startStateRun(b, 4)
	r.Procs[lagging].Kill()
	r.phase("fill", func() { r.fillWithLargeValues(*catchUpMB * 1e6) })

	stop := r.startLoad("--size 4096 --rate 100")
	defer stop()

	r.watched = lagging
	r.phase("catch up", func() {
		r.must(r.StartReplica(lagging))

		// The second round is for the batches that were ordered during the transfer.
		for range 2 {
			r.awaitMetric(lagging, "pbft_last_executed", r.metric(0, "pbft_last_executed")+1)
		}
	})
	b.Logf("fetched %.0f MB in %.0f transfers",
		r.metric(lagging, "pbft_state_transfer_bytes_total")/1e6, r.metric(lagging, "pbft_state_transfers_total"))

	// Without replica 2, a checkpoint needs the vote of the lagging replica, which must have saved the same state.
	r.Procs[2].Kill()
	r.phase("save and vote", func() {
		r.awaitMetric(lagging, "pbft_low_watermark", r.metric(0, "pbft_last_executed")+1)
	})
}

// A stateRun is a scaleRun that reports what each phase costs one of the replicas.
type stateRun struct {
	*scaleRun
	watched int     // watched is the index of that replica.
	size    float64 // size is the size of its state after the last phase, in bytes.

	load *cluster.Process // load is the running load generator, or nil.
}

func startStateRun(b *testing.B, replicas int) *stateRun {
	return &stateRun{scaleRun: startScaleRun(b, cluster.Options{
		Replicas:   replicas,
		Settings:   []string{"max_state_bytes: 1000000000000"},
		Env:        []string{fmt.Sprint("GOMAXPROCS=", runtime.GOMAXPROCS(0))},
		StartLimit: phaseLimit,
	})}
}

// startLoad puts new keys until stop is called. Each load has its own client, because it leaves requests unanswered.
func (r *stateRun) startLoad(flags string) (stop func()) {
	r.seed++
	r.must(r.Grant(r.b.Context(), fmt.Sprint("load", r.seed), "--ids", "100"))
	p, err := r.StartBench("--workload kv-put --prefix k --overwrite --keys 100000000 --duration %v --seed %d %s",
		phaseLimit, r.seed, flags)
	r.must(err)

	r.load = p
	return func() {
		p.Kill()
		r.load = nil
	}
}

// awaitMetric waits until a metric of replica i has at least the given value.
func (r *stateRun) awaitMetric(i int, name string, least float64) {
	r.must(cluster.Poll(r.b.Context(), 250*time.Millisecond, phaseLimit, func() (string, error) {
		if r.load != nil && !r.load.Running() {
			return "", fmt.Errorf("the load has ended: %s", &r.load.Stderr)
		}
		if value, err := r.Metric(r.b.Context(), i, name); value < least {
			return fmt.Sprintf("%s is %.0f (%v), want %.0f", name, value, err, least), r.Procs[i].Check()
		}
		return "", nil
	}))
}

// fill runs a load until the state has the given size in bytes.
func (r *stateRun) fill(size float64, flags string) {
	stop := r.startLoad(flags)
	defer stop()
	r.awaitMetric(r.watched, "pbft_application_bytes", size)
}

// fillWithLargeValues puts equally many values of four sizes, until the state has the given size in bytes.
func (r *stateRun) fillWithLargeValues(size float64) {
	const total = 1100 + 4000 + 7000 + 10240
	done := 0.0
	for _, valueSize := range []float64{1100, 4000, 7000, 10240} {
		done += valueSize
		r.fill(size*done/total, fmt.Sprintf("--size %.0f --outstanding 1000 --clients 8", valueSize))
	}
}

// killAndRestart measures a restart of the only replica after a crash.
func (r *stateRun) killAndRestart() {
	before := r.size
	r.Procs[0].Kill()
	r.phase("restart", r.startAndWrite)
	if r.size < before {
		r.b.Fatalf("the state has %.0f bytes after the restart, but had %.0f", r.size, before)
	}
}

// startAndWrite starts the only replica, and waits until it has executed a new request.
func (r *stateRun) startAndWrite() {
	r.must(r.StartReplica(0))
	r.must(r.AwaitReady(r.b.Context()))
	r.submit()
}

// contents summarises all keys and a sample of the values, as a client sees them.
func (r *stateRun) contents() string {
	const samples = 20
	list := r.complete("pbft", "list").Stdout.Bytes()
	keys := strings.Fields(string(list))

	sum := sha256.New()
	sum.Write(list)
	for part := range slices.Chunk(keys, 1+len(keys)/samples) {
		sum.Write(r.complete("pbft", "get", part[0]).Stdout.Bytes())
	}
	return fmt.Sprintf("%d keys with the digest %.8x", len(keys), sum.Sum(nil))
}

// complete runs one of the programs to its end.
func (r *stateRun) complete(program string, args ...string) *cluster.Process {
	p, err := r.Spawn(cluster.Clients, "", r.Command(program, args...))
	r.must(err)
	r.must(p.Wait(r.b.Context(), phaseLimit))
	return p
}

// command runs one of the programs, reports what it cost, and returns its output.
func (r *stateRun) command(name, program string, args ...string) []byte {
	began := time.Now()
	p := r.complete(program, args...)

	ended := p.Cmd.ProcessState
	peakKiB := ended.SysUsage().(*syscall.Rusage).Maxrss
	r.report(name, time.Since(began), ended.UserTime()+ended.SystemTime(), float64(peakKiB)*1024)
	return p.Stdout.Bytes()
}

// phase reports what f costs the watched replica. The peak of its memory is that since it was started.
func (r *stateRun) phase(name string, f func()) {
	cpuBefore, _, _ := cluster.Usage(r.Procs[r.watched].Cmd.Process.Pid) // A replica that is down counts as 0.
	began := time.Now()
	f()
	took := time.Since(began)

	pid := r.Procs[r.watched].Cmd.Process.Pid
	cpu, _, err := cluster.Usage(pid)
	r.must(err)

	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	r.must(err)
	_, line, _ := strings.Cut(string(status), "VmHWM:")
	var peakKiB float64
	_, err = fmt.Sscan(line, &peakKiB)
	r.must(err)

	r.size = r.metric(r.watched, "pbft_application_bytes")
	r.report(name, took, cpu-cpuBefore, peakKiB*1024)
}

// report logs the costs of a phase. The disk space is that of the whole cluster, including any backup.
func (r *stateRun) report(name string, took, cpu time.Duration, peak float64) {
	var disk int64
	_ = filepath.Walk(r.Dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil { // A running replica may have deleted the file.
			disk += info.Size()
		}
		return nil
	})

	r.b.Logf("%-13s %6.1f s, %6.1f s of CPU, %5.0f MB of memory (%.2f times the state of %.0f MB), %5d MB of disk",
		name, took.Seconds(), cpu.Seconds(), peak/1e6, peak/r.size, r.size/1e6, disk/1e6)
}
