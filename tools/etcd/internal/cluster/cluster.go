//go:build linux

// Package cluster runs a cluster of the etcd application for a test, in the way that a user would: four processes of
// pbftd with keys and disks, and processes of "pbft serve --etcd" that share one granted key. All listen on 127.0.0.1.
package cluster

import (
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/identity"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/testport"
)

// Replicas is the number of replicas in a cluster.
const Replicas = 4

// peerPortOffset is the distance between a replica's two ports.
const peerPortOffset = 100

// Options configure a cluster.
type Options struct {
	// Settings is YAML that is appended to the configuration.
	Settings string
	// Lie, if it is not empty, makes replica Liar faulty. That replica then falsifies all reads and pages of events. It
	// also runs with PBFT_LIE set to this value, which selects a further misbehaviour; see server/replica/lie_on.go.
	Lie  string
	Liar int
}

// A Cluster is a running cluster. It stops when the test ends. Only the test's own goroutine may call its methods.
type Cluster struct {
	t        testing.TB
	o        Options
	dir      string
	config   *config.Config
	adminKey ed25519.PrivateKey
	admin    *pbftclient.Client
	replicas [Replicas]*Process
}

// Start creates a cluster with "pbftd init", starts it, and grants the proxies' key the right to submit.
func Start(t testing.TB, o Options) *Cluster {
	t.Helper()
	c := &Cluster{t: t, o: o, dir: t.TempDir()}
	var hosts []string
	for range Replicas {
		hosts = append(hosts, testport.Addr(testport.ReservePair(t, peerPortOffset)))
	}
	Output(t, c.command("pbftd", "init", ".", "--app", "etcd", "--hosts", strings.Join(hosts, ",")))
	file := filepath.Join(c.dir, "pbft.yaml")
	text, err := os.ReadFile(file)
	c.check(err)
	c.check(os.WriteFile(file, fmt.Appendf(text, "data_dir: %q\n%s\n", filepath.Join(c.dir, "data"), o.Settings), 0o644))
	c.config, err = config.Load(file)
	c.check(err)
	for i := range Replicas {
		c.StartReplica(i)
	}
	options := pbftclient.FromConfig(c.config)
	c.adminKey, options.ClientID, err = pbftclient.ReadKey(filepath.Join(c.dir, "admin.pem"))
	c.check(err)
	options.Key = c.adminKey
	c.admin, err = pbftclient.New(options)
	c.check(err)
	t.Cleanup(func() { c.admin.Close() })
	public, err := c.command("pbft", "key", "proxy.pem").Output()
	c.check(err)
	c.AwaitHealthy()
	c.administer("grant", "proxy", strings.TrimSpace(string(public)), "--rights", "submit")
	return c
}

// administer runs a pbft command, and repeats it until it succeeds, because it may time out on a slow machine.
func (c *Cluster) administer(args ...string) {
	c.t.Helper()
	Await(c.t, func() error {
		if out, err := c.command("pbft", args...).CombinedOutput(); err != nil {
			return fmt.Errorf("pbft %s: %w: %s", args[0], err, out)
		}
		return nil
	})
}

func (c *Cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *Cluster) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(Program(c.t, program), args...)
	cmd.Dir = c.dir
	return cmd
}

// StartReplica starts a replica that is not running.
func (c *Cluster) StartReplica(i int) {
	program := "pbftd"
	if c.o.Lie != "" && c.o.Liar == i {
		program = "liar"
	}
	cmd := c.command(program, "-i", strconv.Itoa(i))
	cmd.Env = []string{"PBFT_LIE=" + c.o.Lie}
	c.replicas[i] = Background(c.t, cmd)
}

// Replica returns the latest process of a replica.
func (c *Cluster) Replica(i int) *Process { return c.replicas[i] }

// Wipe deletes the data of a replica that is not running.
func (c *Cluster) Wipe(i int) { c.check(os.RemoveAll(c.config.ReplicaDir(i))) }

// AwaitHealthy waits until all replicas vote and take part in ordering.
func (c *Cluster) AwaitHealthy() {
	c.t.Helper()
	Await(c.t, func() error {
		s, err := c.admin.Status(c.t.Context())
		if err != nil {
			return err
		}
		for _, r := range s.Replicas {
			if r.State != "normal" || !r.Votes {
				return errors.Join(fmt.Errorf("replica %d is %s (votes: %v)", r.Index, r.State, r.Votes), r.Err)
			}
		}
		return nil
	})
}

// Lead returns the current view and its primary, as f+1 replicas report them.
func (c *Cluster) Lead() (view uint64, primary int) {
	c.t.Helper()
	Await(c.t, func() error {
		s, err := c.admin.Status(c.t.Context())
		if err != nil {
			return err
		}
		if s.Agreed == nil || s.Agreed.Primary < 0 {
			return fmt.Errorf("the replicas do not agree on a primary: %v", s.Problems)
		}
		view, primary = s.Agreed.View, s.Agreed.Primary
		return nil
	})
	return view, primary
}

// HandOver makes the primary give up its view.
func (c *Cluster) HandOver() {
	c.t.Helper()
	c.administer("handover")
}

// Set changes a setting, given as NAME=VALUE, while the cluster runs. That begins a new epoch.
func (c *Cluster) Set(assignment string) {
	c.t.Helper()
	c.administer("member", "set", assignment, "--write")
}

// Metric returns the value of a replica's metric that has no labels.
func (c *Cluster) Metric(i int, name string) (float64, error) {
	node := c.config.Nodes[i]
	key, err := crypto.ParsePublicKey(node.Key)
	c.check(err)
	own, err := identity.ClientCertificate(c.adminKey, request.AdminClient)
	c.check(err)
	pinned := identity.Pinned(key)
	pinned.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own, nil }
	pinned.NextProtos = []string{"http/1.1"}
	transport := &http.Transport{TLSClientConfig: pinned, DisableKeepAlives: true}
	client := http.Client{Transport: transport, Timeout: time.Minute}
	r, err := client.Get("https://" + node.Addr() + "/metrics")
	if err != nil {
		return 0, err
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, name+" "); ok {
			return strconv.ParseFloat(strings.TrimSpace(value), 64)
		}
	}
	return 0, fmt.Errorf("replica %d has no metric %s (%s)", i, name, r.Status)
}

// A Proxy is a process of "pbft serve --etcd".
type Proxy struct {
	*Process
	Addr    string // Addr is its HOST:PORT, which stays the same when it restarts.
	cluster *Cluster
}

// StartProxy starts another proxy, and waits until it serves.
func (c *Cluster) StartProxy() *Proxy {
	c.t.Helper()
	p := &Proxy{Addr: testport.Addr(testport.Reserve(c.t)), cluster: c}
	p.Start()
	return p
}

// Start starts a proxy that is not running, and waits until it serves.
func (p *Proxy) Start() {
	c := p.cluster
	c.t.Helper()
	p.Process = Background(c.t, c.command("pbft", "--key", "proxy.pem", "serve", "--etcd", p.Addr))
	p.AwaitLog(c.t, "Serving etcd's API")
}

// Client returns a client of the given endpoints, which is closed when the test ends.
func Client(t testing.TB, endpoints ...string) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop(), MaxCallSendMsgSize: 8 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}
