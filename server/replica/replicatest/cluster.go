// Package replicatest tests applications, both on whole clusters and without one.
//
// [StartApp] starts a cluster with your application, with or without keys, and [Cluster.Client] returns clients for it.
// The replicas are real ones, on real sockets on 127.0.0.1, and keep their ports across restarts. They can be stopped
// ([Cluster.StopReplica]), restarted ([Cluster.Restart]) and given a new version of the application
// ([Cluster.Upgrade], [Cluster.SetAppVersion]). [CheckDeterminism] and [Cluster.CheckDeterminism] find the first batch
// and key at which an application would make its replicas diverge.
//
// [Start] and its variants run the built-in applications, with two defaults that a test can override. Durability is
// memory, even for [StartOn]. view_change_timeout has its largest value, so that a slow or paused machine does not
// cause a view change. A cluster that starts on existing data keeps the usual view_change_timeout, because it begins
// with a view change and the next primary may have lost its data. In all clusters, max_drift defaults to an hour.
// Unlike [StartApp], they use the version of the rules that their YAML stands for, which is 0 if it names none.
package replicatest

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A Cluster is a running cluster. It stops when Stop is called or the test ends.
type Cluster struct {
	Config *config.Config     // Config is the cluster's configuration, with the ports actually in use.
	Keys   []string           // Keys names the replicas' private key files, or is nil if they have no keys.
	Admin  ed25519.PrivateKey // Admin is the administrator's key, or nil if clients have no keys.
	t      testing.TB
	nodes  []*node

	newestApp  func() statemachine.StateMachine // newestApp is nil if the cluster runs a built-in application.
	clients    map[string]*pbftclient.Client    // clients holds the results of Client, by client id.
	clientKeys map[string]ed25519.PrivateKey    // clientKeys holds the keys that Client has granted, by name.
	founded    bool                             // founded is set once all replicas have started for the first time.
}

// A node is one run of a replica.
type node struct {
	newApp     func() statemachine.StateMachine // newApp creates the application for the next run, or is nil.
	maxVersion uint64                           // maxVersion is the newest version that this run's application supports.

	stop   context.CancelFunc
	done   chan struct{}
	err    error
	client *grpc.ClientConn
	once   sync.Once
}

func (n *node) running() bool {
	select {
	case <-n.done:
		return false
	default:
		return true
	}
}

// Start starts n replicas and waits until all of them are ready. extra is YAML that is appended to the configuration.
func Start(t testing.TB, n int, extra string) *Cluster {
	t.Helper()
	return StartOn(t, t.TempDir(), n, extra)
}

// StartOn is like Start, but uses dir as data_dir, including any data that is already there.
func StartOn(t testing.TB, dir string, n int, extra string) *Cluster {
	t.Helper()
	return start(&Cluster{t: t}, dir, make([]string, n), extra)
}

// StartKeyed is like Start, but gives the replicas keys.
func StartKeyed(t testing.TB, n int, extra string) *Cluster {
	t.Helper()
	files, lines := MakeKeys(t, n)
	return StartWith(t, t.TempDir(), files, lines, extra)
}

// MakeKeys creates key files for n replicas. It returns their names and, for each, the text that adds its public key to
// the replica's entry in the configuration.
func MakeKeys(t testing.TB, n int) (files, lines []string) {
	t.Helper()
	dir := t.TempDir()
	for i := range n {
		name := filepath.Join(dir, fmt.Sprintf("replica-%d.pem", i))
		key, err := keys.MakeKey(name)
		check(t, err)
		files = append(files, name)
		lines = append(lines, ", key: "+crypto.FormatPublicKey(key.Public().(ed25519.PublicKey)))
	}
	return files, lines
}

// StartWith is like StartOn, but uses keys from MakeKeys.
func StartWith(t testing.TB, dir string, files, lines []string, extra string) *Cluster {
	t.Helper()
	return start(&Cluster{t: t, Keys: files}, dir, lines, extra)
}

// StartSigned is like StartKeyed, but also requires clients to sign their requests. It sets Cluster.Admin.
func StartSigned(t testing.TB, n int, extra string) *Cluster {
	t.Helper()
	return startSigned(&Cluster{t: t}, n, extra)
}

func startSigned(c *Cluster, n int, extra string) *Cluster {
	t := c.t
	t.Helper()
	_, admin, err := ed25519.GenerateKey(rand.Reader)
	check(t, err)
	files, lines := MakeKeys(t, n)
	extra += "\nclient_auth: signature\nadmins: [" + crypto.FormatPublicKey(admin.Public().(ed25519.PublicKey)) + "]\n"
	c.Keys = files
	c.Admin = admin
	return start(c, t.TempDir(), lines, extra)
}

// start starts one replica for each element of keys, which is appended to that replica's entry under nodes.
func start(c *Cluster, dir string, keys []string, extra string) *Cluster {
	t := c.t
	n := len(keys)
	t.Helper()
	var public, peer []net.Listener
	var nodes strings.Builder
	nodes.WriteString("nodes:\n")
	for i := range n {
		a := testport.Listen(t)
		b := testport.Listen(t)
		public = append(public, a)
		peer = append(peer, b)
		fmt.Fprintf(&nodes, "  - {host: 127.0.0.1, port: %d, peer_port: %d%s}\n", port(a), port(b), keys[i])
	}
	var err error
	c.Config, err = config.Parse("", []byte(nodes.String()+extra))
	check(t, err)
	check(t, c.Config.SetAgreed(rules.RulesVersionName, fmt.Sprint(c.Config.RulesVersion))) // Even 0 counts as chosen.
	if !strings.Contains(extra, "durability:") {
		c.Config.Durability = config.Memory // faster, and most tests are not about the disk
	}
	data, _ := os.ReadDir(dir) // A directory that is missing has no data either.
	if len(data) == 0 && !strings.Contains(extra, "view_change_timeout:") {
		c.Config.ViewChangeTimeout = config.MaxTimeout
	}
	if !strings.Contains(extra, "max_drift:") {
		c.Config.MaxDrift = time.Hour
	}
	c.Config.DataDir = dir
	for i := range n {
		c.nodes = append(c.nodes, c.run(i, c.newestApp, public[i], peer[i]))
	}
	c.founded = true
	t.Cleanup(c.Stop)
	for i := range n {
		c.WaitReady(i)
	}
	return c
}

func port(ln net.Listener) int { return ln.Addr().(*net.TCPAddr).Port }

func (c *Cluster) run(i int, newApp func() statemachine.StateMachine, public, peer net.Listener) *node {
	logger := slog.New(slog.NewTextHandler(c.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	o := replica.Options{
		Config: c.Config, Index: i, Logger: logger.With("replica", i), Version: "test",
		PublicListener: public, PeerListener: peer, KeyFile: c.keyFile(i), Found: !c.founded,
	}
	if newApp != nil {
		o.StateMachine = newApp()
	}
	r, err := replica.New(o)
	check(c.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	n := &node{newApp: newApp, stop: cancel, done: make(chan struct{})}
	n.maxVersion = apps.MaxVersion(o.StateMachine, c.Config.StateMachine)
	go func() {
		defer close(n.done)
		n.err = r.Run(ctx)
	}()
	return n
}

// keyFile returns the name of the private key file of replica i, or "" if the replicas have no keys.
func (c *Cluster) keyFile(i int) string {
	if c.Keys == nil {
		return ""
	}
	return c.Keys[i]
}

// RestartAll stops all replicas, starts them again, and waits until all of them are ready.
func (c *Cluster) RestartAll() {
	c.Stop()
	for i := range c.nodes {
		c.Restart(i)
	}
	for i := range c.nodes {
		c.WaitReady(i)
	}
}

// Restart starts replica i again on its existing data, after stopping it if it is still running. If durability is
// memory, it starts empty. [Cluster.WaitReady] waits until it takes part again.
func (c *Cluster) Restart(i int) {
	if c.nodes[i].running() {
		c.StopReplica(i)
	}
	public := testport.ListenOn(c.t, c.Addr(i))
	peer := testport.ListenOn(c.t, c.Config.Nodes[i].PeerAddr())
	if old := c.nodes[i].client; old != nil {
		_ = old.Close()
	}
	c.nodes[i] = c.run(i, c.nodes[i].newApp, public, peer)
}

// Join starts the replica that was just added to the cluster at the next index. cfg must list it, and replaces
// c.Config.
func (c *Cluster) Join(cfg *config.Config, keyFile string) {
	i := len(c.nodes)
	cfg.DataDir = c.Config.DataDir
	cfg.Durability = c.Config.Durability
	cfg.ViewChangeTimeout = c.Config.ViewChangeTimeout
	cfg.MaxDrift = c.Config.MaxDrift
	c.Config = cfg
	c.Keys = append(c.Keys, keyFile)
	public := testport.ListenOn(c.t, c.Addr(i))
	peer := testport.ListenOn(c.t, cfg.Nodes[i].PeerAddr())
	c.nodes = append(c.nodes, c.run(i, c.newestApp, public, peer))
}

// WaitRemoved waits until replica i, which was removed from the cluster, has stopped by itself.
func (c *Cluster) WaitRemoved(i int) { <-c.nodes[i].done }

// Conn returns a gRPC connection to replica i.
func (c *Cluster) Conn(i int) *grpc.ClientConn {
	n := c.nodes[i]
	n.once.Do(func() {
		channel := insecure.NewCredentials()
		if c.Keys != nil {
			key, err := crypto.ParsePublicKey(c.Config.Nodes[i].Key)
			check(c.t, err)
			pinned := keys.Pinned(key)
			pinned.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
				if c.Admin == nil {
					return new(tls.Certificate), nil
				}
				own, err := keys.ClientCertificate(c.Admin, request.AdminClient)
				return &own, err
			}
			channel = credentials.NewTLS(pinned)
		}
		var err error
		n.client, err = grpc.NewClient("passthrough:///"+c.Addr(i),
			grpc.WithTransportCredentials(channel), grpc.WithContextDialer(testport.Dial))
		check(c.t, err)
	})
	return n.client
}

// WaitReady waits until the health service of replica i reports SERVING.
func (c *Cluster) WaitReady(i int) {
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	w, err := healthv1.NewHealthClient(c.Conn(i)).Watch(ctx, &healthv1.HealthCheckRequest{}, grpc.WaitForReady(true))
	for err == nil {
		var r *healthv1.HealthCheckResponse
		if r, err = w.Recv(); err == nil && r.GetStatus() == healthv1.HealthCheckResponse_SERVING {
			return
		}
	}
	c.t.Fatalf("replica %d did not become ready: %v", i, err)
}

// Addr returns the address of the public port of replica i.
func (c *Cluster) Addr(i int) string { return c.Config.Nodes[i].Addr() }

// URL returns the HTTP URL of path on replica i.
func (c *Cluster) URL(i int, path string) string { return "http://" + c.Addr(i) + path }

// StopReplica stops replica i and waits for it. The test fails if the replica stopped with an error.
func (c *Cluster) StopReplica(i int) {
	n := c.nodes[i]
	n.stop()
	<-n.done
	if n.err != nil {
		c.t.Errorf("replica %d stopped with an error: %v", i, n.err)
		n.err = nil // Report it only once.
	}
}

// Stop stops all replicas.
func (c *Cluster) Stop() {
	var wg sync.WaitGroup
	for i, n := range c.nodes {
		wg.Go(func() {
			if n.client != nil {
				_ = n.client.Close()
			}
			c.StopReplica(i)
		})
	}
	wg.Wait()
}

// Status asks replica i for its status.
func (c *Cluster) Status(i int) *pbftv1.GetStatusResponse {
	s, err := pbftv1.NewAdminServiceClient(c.Conn(i)).GetStatus(c.t.Context(), &pbftv1.GetStatusRequest{})
	if err != nil {
		c.t.Fatalf("status of replica %d: %v", i, err)
	}
	return s
}

// Dump returns every request that replica i has executed, starting at sequence number 1.
func (c *Cluster) Dump(i int) (all []*pbftv1.DumpEntry) {
	a := pbftv1.NewAdminServiceClient(c.Conn(i))
	for from := uint64(1); from != 0; {
		d, err := a.Dump(c.t.Context(), &pbftv1.DumpRequest{From: from})
		if err != nil {
			c.t.Fatalf("dump of replica %d: %v", i, err)
		}
		all = append(all, d.GetEntries()...)
		from = d.GetNext()
	}
	return all
}

// Backup returns a backup from replica i that covers every request answered so far.
func (c *Cluster) Backup(i int) (file []byte) {
	n := uint64(0)
	for k := range c.nodes { // ask all replicas, since only the primary can start the checkpoint
		r, err := pbftv1.NewBackupServiceClient(c.Conn(k)).PrepareBackup(c.t.Context(), &pbftv1.PrepareBackupRequest{})
		if err != nil {
			c.t.Fatalf("backup of replica %d: %v", k, err)
		}
		n = max(n, r.GetN())
	}
	from, err := pbftv1.NewBackupServiceClient(c.Conn(i)).ReadBackup(c.t.Context(), &pbftv1.ReadBackupRequest{N: n})
	for err == nil {
		var part *pbftv1.ReadBackupResponse
		part, err = from.Recv()
		file = append(file, part.GetData()...)
	}
	if !errors.Is(err, io.EOF) {
		c.t.Fatalf("backup of replica %d: %v", i, err)
	}
	return file
}

// check fails the test if there is an error.
func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
