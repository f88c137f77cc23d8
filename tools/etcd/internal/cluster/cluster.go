//go:build linux

// Package cluster adapts the harness to tests of the etcd application. A cluster has four processes of pbftd with keys
// and disks, and processes of "pbft serve --etcd" that share one granted key. All listen on loopback addresses.
package cluster

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	harness "github.com/pbft-go/pbft/tools/internal/cluster"
)

// Replicas is the number of replicas in a cluster.
const Replicas = 4

// Options configure a cluster.
type Options struct {
	// Settings is YAML that overrides the configuration.
	Settings string
	// Lie, if it is not empty, makes replica Liar faulty. That replica then falsifies all reads and pages of events. It
	// also runs with PBFT_LIE set to this value, which selects a further misbehaviour; see server/replica/lie_on.go.
	Lie  string
	Liar int
	// DefaultThreads gives the replicas and proxies as many threads as they have in production, instead of one each.
	DefaultThreads bool
	// Programs holds the paths of other builds of pbft and pbftd, which replace those of the working tree.
	Programs map[string]string
}

// A Cluster is a running cluster. It stops when the test ends. Only the test's own goroutine may call its methods.
type Cluster struct {
	t       testing.TB
	c       *harness.Cluster
	proxies int // proxies counts the proxies, each of which has a host of its own.
}

// Start starts a cluster, and grants the proxies' key the right to submit.
func Start(t testing.TB, o Options) *Cluster {
	t.Helper()
	options := harness.Options{
		Dir: t.TempDir(), Programs: harness.Programs{},
		App: "etcd", Settings: []string{o.Settings}, StartLimit: Patience, Env: []string{"PBFT_LIE=" + o.Lie},
	}
	for _, name := range []string{"pbft", "pbftd"} {
		path, ok := o.Programs[name]
		if !ok {
			path = Program(t, name)
		}
		options.Programs[name] = path
	}
	if o.Lie != "" {
		options.Liars = []int{o.Liar}
		options.Programs["liar"] = Program(t, "etcd-liar")
	}
	if o.DefaultThreads {
		options.Env = append(options.Env, "GOMAXPROCS=")
	}

	h, err := harness.New(t.Context(), options)
	check(t, err)
	t.Cleanup(h.Close)
	check(t, h.Start(t.Context()))
	for _, p := range h.Procs {
		untilEnd(t, p)
	}

	Await(t, func() error { return h.Grant(t.Context(), "proxy", "--rights", "submit") })
	return &Cluster{t: t, c: h}
}

// Administer runs a pbft command, and repeats it until it succeeds, because it may time out on a slow machine.
func (c *Cluster) Administer(args ...string) {
	c.t.Helper()
	Await(c.t, func() error {
		_, err := c.c.Run(c.t.Context(), "pbft", args...)
		return err
	})
}

// StartReplica starts a replica that is not running.
func (c *Cluster) StartReplica(i int) {
	check(c.t, c.c.StartReplica(i))
	untilEnd(c.t, c.Replica(i))
}

// ChangeAndRestart gives the cluster a history. It adds a member that never starts, removes it again, and then kills
// and restarts each replica.
func (c *Cluster) ChangeAndRestart() {
	key, err := c.c.NewKey(c.t.Context(), "pbftd", "extra.pem")
	check(c.t, err)
	c.Administer("member", "add", c.c.Endpoint(Replicas+c.proxies), key, "--write")
	c.proxies++ // No proxy may use that member's host.
	c.Administer("member", "remove", fmt.Sprint(Replicas), "--write")
	for i := range Replicas {
		c.Replica(i).Kill()
		c.StartReplica(i)
		c.AwaitHealthy()
	}
}

// Replica returns the latest process of a replica.
func (c *Cluster) Replica(i int) *harness.Process { return c.c.Procs[i] }

// Endpoints returns the addresses of the replicas' public ports.
func (c *Cluster) Endpoints() (addrs []string) {
	for i := range Replicas {
		addrs = append(addrs, c.c.Endpoint(i))
	}
	return addrs
}

// Wipe deletes the data of a replica that is not running.
func (c *Cluster) Wipe(i int) { check(c.t, os.RemoveAll(c.c.Data(i))) }

// AwaitHealthy waits until all replicas vote and take part in ordering.
func (c *Cluster) AwaitHealthy() { check(c.t, c.c.AwaitReady(c.t.Context())) }

// Lead returns the current view and its primary, as f+1 replicas report them.
func (c *Cluster) Lead() (view, primary int) {
	c.t.Helper()
	Await(c.t, func() error {
		reports := map[[2]int]int{}
		for i := range Replicas {
			if s, err := c.c.Votes(c.t.Context(), i); err == nil {
				view = s.View
				primary = s.Primary
				if reports[[2]int{view, primary}]++; reports[[2]int{view, primary}] > (Replicas-1)/3 {
					return nil
				}
			}
		}
		return fmt.Errorf("the replicas do not agree on a view and its primary: %v", reports)
	})
	return view, primary
}

// Metric returns the value of a replica's metric that has no labels.
func (c *Cluster) Metric(i int, name string) (float64, error) {
	return c.c.Metric(c.t.Context(), i, name)
}

// A Proxy is a process of "pbft serve --etcd".
type Proxy struct {
	*Process
	Addr    string // Addr is its HOST:PORT, which stays the same when it restarts.
	cluster *Cluster
	flags   []string
}

// StartProxy starts another proxy, and waits until it serves. Unless the flags give it users, it serves everybody.
func (c *Cluster) StartProxy(flags ...string) *Proxy {
	c.t.Helper()
	p := &Proxy{Addr: c.c.Endpoint(Replicas + c.proxies), cluster: c, flags: flags}
	c.proxies++
	p.Start()
	return p
}

// NextProxies returns the addresses that the next n proxies will have.
func (c *Cluster) NextProxies(n int) (addrs []string) {
	for i := range n {
		addrs = append(addrs, c.c.Endpoint(Replicas+c.proxies+i))
	}
	return addrs
}

// StartAdvertisedProxies starts n proxies, each of which lists all of them as the members.
func (c *Cluster) StartAdvertisedProxies(n int) (proxies []*Proxy) {
	c.t.Helper()
	urls := "http://" + strings.Join(c.NextProxies(n), ",http://")
	for range n {
		proxies = append(proxies, c.StartProxy("--advertise-client-urls", urls))
	}
	return proxies
}

// StartProxyAs grants a name to a new key, which this and all later proxies use.
func (c *Cluster) StartProxyAs(name string) *Proxy {
	c.t.Helper()
	Await(c.t, func() error { return c.c.Grant(c.t.Context(), name, "--rights", "submit") })
	return c.StartProxy()
}

// Start starts a proxy that is not running, and waits until it serves.
func (p *Proxy) Start() {
	c := p.cluster
	c.t.Helper()
	serve := c.c.AsClient(append([]string{"serve", "--etcd", p.Addr}, p.flags...)...)
	if !slices.Contains(p.flags, "--users-file") {
		serve = harness.OpenProxy(serve)
	}
	p.Process = Background(c.t, serve)
	p.AwaitLog(c.t, "Serving etcd's API")
}

// Client returns a client of the given endpoints, which is closed when the test ends.
func Client(t testing.TB, endpoints ...string) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop(), MaxCallSendMsgSize: 8 << 20})
	check(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return client
}
