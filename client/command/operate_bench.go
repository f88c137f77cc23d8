package command

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/internal/bench"
	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cli"
)

func (p *program) benchCommand() *cobra.Command {
	var o bench.Options
	var points []*bench.Options
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Measure throughput, latency and CPU per request",
		Long: `bench submits operations for a while, and prints the throughput, the latency and
the CPU time that a request costs in this process and in the replicas. The
replicas report their own CPU time, and each process is counted once. In a
cluster with keys, bench needs the rights submit and metrics.

Its keys begin with bench- and a random name, and so do the operations of the workload
log, so it overwrites no entry. It leaves those keys behind, and its requests stay in
the history, so use a test cluster. To write in a space, give its prefix as --prefix.
kv-get finds values only if it has the same --prefix and --overwrite as an earlier run.

By default, bench keeps a fixed number of requests in flight (a closed loop),
which measures capacity. With --rate, it sends at a fixed rate (an open loop),
and counts latency from the time at which each request should have been sent.
Requests that are due but not yet sent at the end only lower the throughput.

Before the warm-up, bench gets one answer for each client id, and reports the
time for that as the start (start_s in the JSON). It gives up if no further id
gets one within 30 s.

Requests that are still in flight at the end (outlasting in the JSON) count
towards the latency, but not the throughput. bench waits at least 5 s for them,
and those that get no answer are also reported as unanswered.

A list of values in --outstanding or --rate describes a series of loads. Each is
warmed up and measured in turn on the same cluster, and gives one line of output.
Each load uses new client ids, unless the cluster has keys, in which case all
loads and runs reuse the same ids. The memory reported for a load is the peak
since the processes started. Only --json has all the figures of a series.

The workloads 0/0, 4/0 and 0/4 are the micro-benchmarks of the PBFT paper, in
which each client uses one key. 0/0 puts one byte, 4/0 is a put of 4096 bytes in
total, and 0/4 gets a value of 4096 bytes. 0/4 stores that value before the load
starts, and needs the application kv. A result of any other size is an error.

Exit codes: 0 the measurement is complete, even if some requests are unanswered;
1 too few replicas show their status, a client could not start, or no request was
answered; 3 requests were refused. "` + p.names.Self + ` help all" lists
the others.`,
		Example: p.names.Example("bench --workload kv-put"),
		Args:    cli.Args(0, 0, "no arguments"),
		PreRunE: func(cmd *cobra.Command, _ []string) (err error) {
			points, err = o.Points(cmd.Flags())
			if err != nil {
				return cli.Misused(err)
			}
			return nil
		},
		RunE: p.withCluster(func(ctx context.Context, c *cluster, _ []string) error { return p.bench(ctx, c, points) }),
	}
	o.Define(cmd.Flags())
	return cmd
}

func (p *program) bench(ctx context.Context, c *cluster, points []*bench.Options) error {
	b, err := bench.New(points, p.stdout, p.stderr)
	if err != nil {
		return cli.Misused(err)
	}
	defer b.Close()
	answers := askAll(ctx, c, clusterview.GetStatus)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err := checkWorkload(points[0], answers); err != nil {
		return err
	}
	if c.runsPrograms() {
		p.names.Notef(p.stderr, "warning: unless the program understands the operations of --workload %s, "+
			"this measures only how fast it refuses them", points[0].Workload())
	}

	target := benchCluster{c}
	if err := target.checkIDs(ctx, points); err != nil {
		return err
	}
	return b.Run(ctx, target)
}

// checkIDs refuses loads that need more client ids than the grant has left. They would fail only after taking them all.
func (c benchCluster) checkIDs(ctx context.Context, points []*bench.Options) error {
	if c.key == nil || c.isAdmin() || c.Unconfirmed != nil {
		return nil
	}
	client, err := c.NewClient(0)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := c.withTimeout(ctx, clusterview.AskTimeout)
	defer cancel()
	grants, _ := client.Grants(ctx) // Without the read right, the load itself has to find out.
	ids, _ := client.IDs(ctx, c.name)
	for _, point := range points {
		ids = append(ids, point.ClientIDs(c.IDPrefix(ctx))...)
	}
	needed := len(slices.Compact(slices.Sorted(slices.Values(append(ids, c.name)))))
	for _, g := range grants {
		if g.Name == c.name && needed > int(g.IDs) {
			return coded{
				error: fmt.Errorf("with this load, %q would use %d client ids, but its grant has %d: "+
					"lower --clients or --outstanding, or ask for more (pbft grant NAME --update --ids N)",
					c.name, needed, g.IDs),
				code: exitRefused,
			}
		}
	}
	return nil
}

// checkWorkload checks that the cluster answers, and has the state machine that the workload needs.
func checkWorkload(o *bench.Options, answers []statusAnswer) error {
	needed, instead := o.KeyValue()
	suits := func(machine string) bool { return !needed || machine != "log" }
	return checkMachine(answers, suits, "--workload "+o.Workload(), ", or use --workload "+instead)
}

// benchCluster adapts a cluster to the load generator.
type benchCluster struct{ *cluster }

func (c benchCluster) NewClient(i int) (*pbftclient.Client, error) {
	o := c.separateOptions()
	if i == 0 { // Only the first client shares the command's connections.
		o = c.clientOptions()
	}
	o.Unchecked = true
	return pbftclient.New(o)
}

func (c benchCluster) IDPrefix(ctx context.Context) string {
	if c.key != nil { // A key has a limited number of client ids, so every run reuses the same ones.
		c.learnOwnID(ctx)
		return c.name + "/bench"
	}
	var b [6]byte
	_, _ = rand.Read(b[:]) // Read never fails.
	return "bench-" + hex.EncodeToString(b[:])
}

func (c benchCluster) Replicas(ctx context.Context) []bench.Replica {
	return benchReplicas(c.addrs, askAll(ctx, c.cluster, clusterview.GetStatus))
}

// benchReplicas pairs the members' hosts with their answers. It leaves out replicas that have been removed.
func benchReplicas(addrs []string, answers []statusAnswer) []bench.Replica {
	var replicas []bench.Replica
	for i, a := range answers {
		if errors.Is(a.Err, clusterview.ErrRemoved) {
			continue
		}
		host, _, _ := net.SplitHostPort(addrs[i]) // The address has already been validated.
		r := bench.Replica{Host: host}
		if a.Err == nil {
			r.Status = a.Value
		}
		replicas = append(replicas, r)
	}
	return replicas
}
