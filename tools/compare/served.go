//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pbft-go/pbft/client/pbftkv"
	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// served is a cluster of replicas that run kv, behind one proxy for JSON and gRPC.
type served struct {
	*cluster.Cluster
	proxy *cluster.Process
}

// startServed starts the replicas and "pbft serve". The proxy has an ordinary grant, and checks no passwords.
func startServed(ctx context.Context, c *cluster.Cluster) (system, error) {
	if err := c.Start(ctx); err != nil {
		return nil, err
	}
	if err := c.Grant(ctx, "web"); err != nil {
		return nil, err
	}

	proxy, err := startProxy(ctx, c, cluster.Clients, c.Endpoint(replicas))
	return &served{Cluster: c, proxy: proxy}, err
}

// startProxy starts "pbft serve" on a host, with the key that was granted last.
func startProxy(ctx context.Context, c *cluster.Cluster, host int, endpoint string) (*cluster.Process, error) {
	proxy, err := c.Spawn(host, "proxy-"+c.Client, cluster.OpenProxy(c.AsClient("serve", "--listen", endpoint)))
	if err != nil {
		return nil, err
	}
	c.Procs = append(c.Procs, proxy)

	return proxy, c.Await(ctx, func() error {
		var text string
		return c.Call(ctx, cluster.Caller{From: host, Endpoint: endpoint}, "/readyz", nil, &text)
	})
}

func (s *served) fill(ctx context.Context) error { return fillStore(ctx, s.Dir) }

// fillStore stores a value under every key of the replicas whose files are in dir, so that a read that finds none can
// count as a failure. It uses the Go client, which is the fastest with many puts in flight.
func fillStore(ctx context.Context, dir string) error {
	const inFlight, limit = 1000, time.Minute
	tooSlow := fmt.Errorf("%d puts took more than %v; %s", keyCount, limit, slowDisk)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, tooSlow)
	defer cancel()

	admin, err := connectMember(dir, "admin")
	if err != nil {
		return err
	}
	defer func() { _ = admin.Close() }()

	store := pbftkv.New(admin)
	var puts errgroup.Group
	puts.SetLimit(inFlight)
	for i := range keyCount {
		puts.Go(func() error { return store.Put(ctx, key(i), []byte(firstValue(i))) })
	}

	if err := puts.Wait(); err != nil {
		return errors.Join(context.Cause(ctx), err)
	}
	return nil
}

// measure puts a load on the proxy.
func (s *served) measure(ctx context.Context, l *load) (*figures, error) {
	t, err := replicasTarget(ctx, s.Cluster)
	if err != nil {
		return nil, err
	}

	t.Endpoint = s.Endpoint(replicas)
	t.Proxy = s.proxy.Cmd.Process.Pid
	return t.measure(ctx, l)
}
