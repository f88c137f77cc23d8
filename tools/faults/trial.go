//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const (
	replicas     = 4 // Four replicas tolerate one faulty replica.
	startTimeout = 15 * time.Second
	stopTimeout  = 10 * time.Second
)

// A trial is one run of a case, on a cluster of its own.
type trial struct {
	*cluster.Cluster
	o      *options
	f      *fault
	result *result // result is shared by all runs of the case.

	stopped map[int]bool     // stopped marks the replicas that were stopped on purpose.
	forgot  map[int]bool     // forgot marks the replicas without a disk that have lost their early history.
	bench   *cluster.Process // bench is the latest run of pbft bench.
	mirror  *cluster.Process // mirror is pbft mirror, or nil if the case is bare.
	host    *gauge           // host measures the stalls of this machine.
}

// completeHistory keeps everything that a case orders, so that dumps are complete.
const completeHistory = "history_bytes: 1 GiB\nhistory_keep: all"

// runTrial runs a case once. It leaves no process behind and, unless --keep was given, no replica's data.
func runTrial(ctx context.Context, o *options, f *fault, r *result) error {
	dir, err := os.MkdirTemp(o.dir, f.name+"-")
	if err != nil {
		return err
	}

	// A lie without liars is for whichever replica is the primary when the time comes, so each must be able to tell it.
	programs := maps.Clone(o.programs)
	env := []string{"PBFT_LIE=" + f.lie, "PBFT_VICTIM=" + cmp.Or(f.victim, probeClient(f.client(), 0))}
	if f.lie != "" && f.liars == nil {
		programs["pbftd"] = programs["liar"]
		env = append(env, "PBFT_LIE_CUE="+cuePrefix)
	}

	c := &trial{o: o, f: f, result: r, stopped: map[int]bool{}, forgot: map[int]bool{}}
	c.Cluster, err = cluster.New(ctx, cluster.Options{
		Dir: dir, Programs: programs, App: "kv", Replicas: max(replicas, 3*len(f.liars)+1), StartLimit: startTimeout,
		Settings: slices.Concat([]string{fmt.Sprint("loss%: ", f.loss), completeHistory}, f.settings, o.settings),
		NoKeys:   f.noKeys, Emulated: f.network,
		Liars: f.liars, Banned: f.banned, Env: env,
	})
	if err != nil {
		return err
	}
	if !o.keep {
		defer func() { _ = os.RemoveAll(c.Path("data")) }()
	}
	defer c.Close()

	stop, err := c.watchHost(ctx)
	if err != nil {
		return err
	}
	defer stop()

	if f.mounts {
		return c.withOwnDisk(ctx, c.test)
	}
	return c.test(ctx)
}

// client returns the name of the key that the loads of a case use. With liars, that is the administrator's, because a
// grant is an ordered request: it would get a lying primary replaced before the load begins.
func (f *fault) client() string {
	switch {
	case f.noKeys:
		return "anyone"
	case f.lie != "":
		return "admin"
	}
	return "app"
}

// included returns the replicas that are correct and are expected to be running.
func (c *trial) included() (all []int) {
	for i := range c.Procs {
		if !c.stopped[i] && !slices.Contains(c.Liars, i) {
			all = append(all, i)
		}
	}
	return all
}

// kill sends SIGKILL to all the given replicas at once, and waits for them to exit.
func (c *trial) kill(all ...int) {
	for _, i := range all {
		c.stopped[i] = true
		_ = c.Procs[i].Signal(syscall.SIGKILL) // If it has already exited, the case notices that later.
	}
	for _, i := range all {
		<-c.Procs[i].Done
	}
}

// usualLoad holds the flags for pbft bench in the cases that only need the cluster to be busy.
const usualLoad = "--workload kv-put --keys 1000 "

// benchTimeout is the time that pbft bench may take beyond the duration of the load, in order to connect, to drain, and
// to query replicas that do not answer.
const benchTimeout = 30 * time.Second

// startBench starts pbft bench without a warm-up, so that no wait is left out.
func (c *trial) startBench(length time.Duration, rate float64, flags string) (err error) {
	c.bench, err = c.StartBench("--duration %v --warmup 0s --rate %f %s", length, rate, flags)
	return err
}

// finishBench waits for a load of the given length to end, and records its errors as failures. It returns the number of
// answered requests and the duration of the slowest one.
func (c *trial) finishBench(ctx context.Context, length time.Duration) (requests uint64, slowest time.Duration) {
	report, err := c.bench.Report(ctx, length+benchTimeout)
	if err == nil {
		err = report.Failure()
	}
	c.result.check(err)

	// The first requests are not among the latencies, but a fault may have delayed them too.
	start := time.Duration(report.Start * float64(time.Second))
	return report.Requests, max(start, time.Duration(report.Latency.Max)*time.Microsecond)
}
