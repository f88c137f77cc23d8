//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const (
	// putInterval is the time between the writer's puts. It does not wait for one put before it sends the next, because
	// etcd holds a put that was lost with its leader for several seconds, although later ones succeed.
	putInterval = 20 * time.Millisecond
	// recoveryLimit is how long a system may take to replace its leader.
	recoveryLimit = 30 * time.Second
)

// A failover is one way in which a leader fails, with the writer's pause in each round.
type failover struct {
	Name   string               `json:"name"`
	Pauses map[string][]float64 `json:"pauses_s"` // Pauses is indexed by the name of the system.
	signal syscall.Signal
}

// failoversNamed returns the failovers whose name contains text.
func failoversNamed(text string) []failover {
	all := []failover{
		{Name: "failover, killed", signal: syscall.SIGKILL, Pauses: map[string][]float64{}},
		{Name: "failover, frozen", signal: syscall.SIGSTOP, Pauses: map[string][]float64{}},
	}
	return slices.DeleteFunc(all, func(f failover) bool { return !strings.Contains(f.Name, text) })
}

// measureFailovers measures the selected failovers on new clusters. The system that goes first alternates.
func (o *options) measureFailovers(ctx context.Context, dir string) ([]failover, error) {
	systems := []string{"pbft", "etcd"}
	all := failoversNamed(o.only)
	for round := range o.rounds {
		for i, f := range all {
			for _, name := range systems {
				pause, err := o.failOver(ctx, filepath.Join(dir, fmt.Sprintf("%s-%d-%d", name, round, i)), name, f.signal)
				if err != nil {
					return nil, fmt.Errorf("%s, %s: %w", name, f.Name, err)
				}
				f.Pauses[name] = append(f.Pauses[name], pause.Seconds())
				progress("round %d of %d, %s, %s: %.2f s", round+1, o.rounds, f.Name, name, pause.Seconds())
			}
		}
		slices.Reverse(systems)
	}
	return all, nil
}

// failOver starts the named system, sends a signal to its leader, and returns the writer's pause.
func (o *options) failOver(ctx context.Context, dir, name string, signal syscall.Signal) (time.Duration, error) {
	c, err := o.newCluster(ctx, dir, "etcd")
	if err != nil {
		return 0, err
	}
	defer c.Close()

	start := proxyAndPrimary
	if name == "etcd" {
		start = followerAndLeader
	}
	survivor, leader, err := start(ctx, c)
	if err != nil {
		return 0, err
	}

	client, err := connect(survivor.Certificate, survivor.Endpoint)
	if err != nil {
		return 0, err
	}
	defer func() { _ = client.Close() }()

	put := func(ctx context.Context) error {
		_, err := client.Put(ctx, key(0), "v")
		return err
	}
	return measurePause(ctx, o.warmup, put, func() error { return leader.Signal(signal) })
}

// proxyAndPrimary starts the replicas behind a proxy for etcd's API.
func proxyAndPrimary(ctx context.Context, c *cluster.Cluster) (*target, *cluster.Process, error) {
	proxy, err := startProxied(ctx, c)
	if err != nil {
		return nil, nil, err
	}
	status, err := c.Votes(ctx, 0)
	if err != nil {
		return nil, nil, err
	}
	return proxy.(*target), c.Procs[status.Primary], nil
}

// followerAndLeader starts etcd. The writer uses a follower, so that it loses no time in finding another node.
func followerAndLeader(ctx context.Context, c *cluster.Cluster) (*target, *cluster.Process, error) {
	started, err := startEtcd(ctx, c)
	if err != nil {
		return nil, nil, err
	}

	e := started.(*etcd)
	leader := slices.Index(e.endpoints, e.Endpoint)
	follower := &target{Endpoint: e.endpoints[(leader+1)%members], Certificate: e.Certificate}
	return follower, c.Procs[leader], nil
}

// measurePause keeps calling put, and calls fail after the warm-up. It returns the time from then until the first
// answer to a put that was sent afterwards.
func measurePause(
	ctx context.Context, warmup time.Duration, put func(context.Context) error, fail func() error,
) (time.Duration, error) {
	var puts sync.WaitGroup
	defer puts.Wait()
	ctx, cancel := context.WithTimeoutCause(ctx, warmup+recoveryLimit, errors.New("no put succeeded after the failure"))
	defer cancel()

	for began := time.Now(); time.Since(began) <= warmup; time.Sleep(putInterval) {
		if err := put(ctx); err != nil {
			return 0, fmt.Errorf("before the failure: %w", err)
		}
	}

	if err := fail(); err != nil {
		return 0, err
	}
	failedAt := time.Now()

	recovered := make(chan struct{})
	noteRecovery := sync.OnceFunc(func() { close(recovered) })
	for next := time.Tick(putInterval); ; {
		select {
		case <-next:
			puts.Go(func() {
				if put(ctx) == nil {
					noteRecovery()
				}
			})
		case <-recovered:
			return time.Since(failedAt), nil
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	}
}

// printFailovers prints the pauses of both systems, and their ratio within each round.
func printFailovers(w io.Writer, all []failover) {
	for _, f := range all {
		own := f.Pauses["pbft"]
		other := f.Pauses["etcd"]
		ratios := make([]float64, len(own))
		for i := range own {
			ratios[i] = own[i] / other[i]
		}
		fmt.Fprintf(w, "%s: writes pause for %v s in pbft, and for %v s in etcd; the ratio is %v\n",
			f.Name, spreadOf(own), spreadOf(other), spreadOf(ratios))
	}
}
