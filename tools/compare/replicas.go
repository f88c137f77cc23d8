//go:build linux

package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const replicas = 4 // Four replicas tolerate one that lies.

// pbft is a cluster of this repository's replicas.
type pbft struct {
	*cluster.Cluster
	granted int // granted is the number of connections that have keys of their own so far.
}

// startReplicas starts the replicas with the default durability, disk. The load generator or the proxy is an ordinary
// client, with enough client IDs for every shape.
func startReplicas(ctx context.Context, c *cluster.Cluster) (system, error) {
	if err := c.Start(ctx); err != nil {
		return nil, err
	}
	return &pbft{Cluster: c}, c.Grant(ctx, "bench", "--ids", "1000")
}

// startProxied starts replicas that run the etcd application, together with one proxy for etcd's API.
//
// The load generator reaches the proxy without TLS, as a program on the proxy's own machine would. The proxy uses TLS
// with the replicas and signs every request, so in both systems the connection that would cross a network is protected.
func startProxied(ctx context.Context, c *cluster.Cluster) (system, error) {
	if _, err := startReplicas(ctx, c); err != nil {
		return nil, err
	}
	t := &target{Endpoint: c.Endpoint(replicas)}
	if err := t.start(c, "proxy", c.AsClient("serve", "--etcd", t.Endpoint)); err != nil {
		return nil, err
	}
	return t, c.Await(ctx, func() error {
		if log := c.Procs[replicas].Log(); !strings.Contains(log, "Serving etcd's API") {
			return fmt.Errorf("the proxy does not serve yet: %s", cluster.Tail(log))
		}
		return nil
	})
}

// fill stores values under nearly all keys, so that reads find a value. "pbft bench" draws its keys at random, so it
// takes seven puts per key to leave only about one key in a thousand empty.
func (c *pbft) fill(ctx context.Context) error {
	const puts, limit = 7 * keyCount, time.Minute
	since := time.Now()
	for done, seed := 0, 1_000_000; done < puts; seed++ { // No round uses these seeds.
		f, err := c.measure(ctx, &load{shape: shape{InFlight: 2000, Connections: 1}, Seed: seed, Duration: time.Second})
		if err != nil {
			return err
		}
		done += int(f.Requests)
		if done < puts && time.Since(since) > limit {
			return fmt.Errorf("only %d of %d puts finished within %v; %s", done, puts, limit, slowDisk)
		}
	}
	return nil
}

// measure puts a load on the replicas.
func (c *pbft) measure(ctx context.Context, l *load) (*figures, error) {
	if l.Connections > 1 || l.Plain != "" {
		return c.measureCallers(ctx, l)
	}

	workload := fmt.Sprint("kv-put --size ", operationBytes)
	if l.Reads {
		workload = "kv-get"
	}
	p, err := c.StartBench("--workload %s --keys %d --outstanding %d --connections %d --seed %d --warmup %v --duration %v",
		workload, keyCount, l.InFlight, l.Connections, l.Seed, l.Warmup, l.Duration)
	if err != nil {
		return nil, err
	}
	return p.Report(ctx, l.limit())
}

// measureCallers gives each connection a key of its own. "pbft bench" has only one key, and would flatter the replicas,
// which verify the signatures of a few busy keys faster than those of many.
func (c *pbft) measureCallers(ctx context.Context, l *load) (*figures, error) {
	for ; !c.NoKeys && c.granted < l.Connections; c.granted++ {
		name := callerName(c.granted)
		if _, err := c.Run(ctx, "pbft", "grant", name, "--key-file", name+".pem"); err != nil {
			return nil, err
		}
	}

	t := target{Dir: c.Dir}
	for _, p := range c.Procs {
		t.Processes = append(t.Processes, p.Cmd.Process.Pid)
	}
	return t.measure(ctx, l)
}
