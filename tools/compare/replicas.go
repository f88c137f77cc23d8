//go:build linux

package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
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
	serve := cluster.OpenProxy(c.AsClient("serve", "--etcd", t.Endpoint))
	if err := t.start(c, cluster.Clients, "proxy", serve); err != nil {
		return nil, err
	}
	t.Proxy = t.Processes[replicas]

	return t, c.Await(ctx, func() error {
		if log := c.Procs[replicas].Log(); !strings.Contains(log, "Serving etcd's API") {
			return fmt.Errorf("the proxy does not serve yet: %s", cluster.Tail(log))
		}
		return nil
	})
}

func (c *pbft) fill(ctx context.Context) error { return fillStore(ctx, c.Dir) }

// replicasTarget describes running replicas, with their current primary.
func replicasTarget(ctx context.Context, c *cluster.Cluster) (*target, error) {
	t := &target{Dir: c.Dir}
	for _, p := range c.Procs {
		t.Processes = append(t.Processes, p.Cmd.Process.Pid)
	}

	var status cluster.Status
	if err := c.Get(ctx, 0, "/v1/status", &status); err != nil {
		return nil, err
	}
	if status.View > 0 {
		progress("warning: an earlier load has made the replicas replace their primary; they are in view %d", status.View)
	}
	t.Primary = status.Primary
	return t, nil
}

// measure puts a load on the replicas.
func (c *pbft) measure(ctx context.Context, l *load) (*figures, error) {
	t, err := replicasTarget(ctx, c.Cluster)
	if err != nil {
		return nil, err
	}
	t.Program = c.Programs["pbft"]
	if l.Connections == 1 && l.Plain == "" && l.Command == "" && !l.Blocking {
		return c.bench(ctx, t, l)
	}

	// Each connection gets a key of its own. "pbft bench" has only one key, and would flatter the replicas, which verify
	// the signatures of a few busy keys faster than those of many.
	if err := c.grantCallers(ctx, l.Connections); err != nil {
		return nil, err
	}
	l.Warmup += l.Settle
	return t.measure(ctx, l)
}

// bench puts a load on the replicas with "pbft bench".
func (c *pbft) bench(ctx context.Context, t *target, l *load) (*figures, error) {
	workload := fmt.Sprint("kv-put --size ", operationBytes)
	if l.Reads {
		workload = "kv-get"
	}
	p, err := c.StartBench("--workload %s --prefix k --overwrite --keys %d --outstanding %d --connections %d --seed %d "+
		"--warmup %v --duration %v", workload, keyCount, l.InFlight, l.Connections, l.Seed, l.Warmup, l.Duration)
	if err != nil {
		return nil, err
	}

	var f *figures
	used, err := t.usageDuring(func() (err error) {
		f, err = p.Report(ctx, l.limit())
		return err
	})
	if err != nil {
		return nil, err
	}

	// The report has only the sum of all replicas, so the primary's share of it is taken from the whole run.
	f.CPU.Primary = f.CPU.Replicas * used.primary.Seconds() / used.total.Seconds()
	return f, nil
}

// grantCallers makes sure that the first n connections have keys.
func (c *pbft) grantCallers(ctx context.Context, n int) error {
	if c.NoKeys || n <= c.granted {
		return nil
	}
	admin, err := connectMember(c.Dir, "admin")
	if err != nil {
		return err
	}
	defer func() { _ = admin.Close() }()

	first := c.granted
	c.granted = n
	return prepareAll(n-first, func(i int) error {
		name := callerName(first + i)
		key, err := keys.MakeClient(c.Path(name+".pem"), name)
		if err != nil {
			return err
		}

		const rights = pbftclient.RightSubmit | pbftclient.RightQuery | pbftclient.RightHistory
		_, err = admin.Grant(ctx, pbftclient.Grant{Name: name, Key: request.Key(keys.Public(key)), Rights: rights, IDs: 1})
		return err
	})
}
