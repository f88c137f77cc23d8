//go:build !quick

package liar_test

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/grpclog"

	"github.com/pbft-go/pbft/client/internal/liar"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/command"
	"github.com/pbft-go/pbft/server/replica"
)

const (
	user = "user" // user is the name of the key that all clients under test share.
	// leaver is the correct replica that lags, and is later removed. The liar is any of those before it.
	leaver = 3
)

func TestMain(m *testing.M) {
	longtest.CheapenDisks()
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, io.Discard)) // It reports every caller that leaves.
	os.Exit(m.Run())
}

// A cluster has real replicas, whose recorded addresses are those of a liar's fronts. Package replicatest cannot
// arrange that, and clients would learn their way round the liar from the first change of members.
type cluster struct {
	t      *testing.T
	dir    string
	truth  *register
	liar   *liar.Liar
	config *config.Config
	nodes  []*node
	mixed  bool // mixed is set if one replica runs the latest release.

	adminKey, userKey ed25519.PrivateKey

	// runReplica starts a real replica, and returns a function that stops it. That function may be called again.
	runReplica func(i int, cfg *config.Config) (stop func())
}

// A setting changes how a cluster runs its replicas.
type setting func(c *cluster, liarIndex int)

// A node is one replica.
type node struct {
	key    ed25519.PrivateKey
	behind string // behind is the address at which the real replica listens.
	stop   func()
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (c *cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// startCluster starts four replicas of the named application. It completes the liar's options itself.
func startCluster(t *testing.T, o liar.Options, app string, settings ...setting) *cluster {
	c := &cluster{t: t, dir: t.TempDir(), truth: new(register)}
	c.adminKey = must(keys.MakeKey(c.keyFile(request.AdminClient)))
	c.userKey = must(keys.MakeKey(c.keyFile(user)))

	text := fmt.Sprintf("cluster_id: a%063d\nclient_auth: signature\nadmins: [%s]\nstate_machine: %s\n"+
		"rules_version: %d\nckpt_interval: 16\nview_change_timeout: 10\nmax_drift: 3600\ndata_dir: %s\nnodes:\n",
		o.Seed, crypto.FormatPublicKey(keys.Public(c.adminKey)), app, rules.Latest, t.TempDir())
	for range 4 {
		n := c.addNode()
		text += fmt.Sprintf("  - {host: %s, port: %d, peer_port: %d, key: %s}\n", n.Host, n.Port, n.PeerPort, n.Key)
	}
	c.config = must(config.Parse("", []byte(text)))
	for i := range c.config.Nodes {
		c.check(command.MarkFounder(c.config, i))
	}

	o.Cluster = c.config.ClusterID
	o.Caller = c.userKey
	c.liar = liar.New(o)
	c.runReplica = func(i int, cfg *config.Config) func() { return c.runAt(i, cfg, cfg.Nodes[i].PeerAddr()) }
	for _, apply := range settings {
		apply(c, o.Index)
	}
	t.Cleanup(c.stop)
	c.startAll()

	c.administer(func(ctx context.Context, admin *pbftclient.Client) {
		_, err := admin.Grant(ctx, pbftclient.Grant{
			Name: user, Key: [ed25519.PublicKeySize]byte(keys.Public(c.userKey)), IDs: 256,
			Rights: pbftclient.RightSubmit | pbftclient.RightRead | pbftclient.RightBackup,
		})
		c.check(err)
	})
	c.awaitCalm()
	return c
}

func (c *cluster) keyFile(name any) string { return filepath.Join(c.dir, fmt.Sprint(name, ".pem")) }

// addNode makes the key and reserves the ports of the next replica, and returns its entry in the configuration.
func (c *cluster) addNode() config.Node {
	key := must(keys.MakeKey(c.keyFile(len(c.nodes))))
	c.nodes = append(c.nodes, &node{key: key, behind: testport.Addr(testport.Reserve(c.t)), stop: func() {}})
	return config.Node{
		Host: "127.0.0.1", Port: testport.Reserve(c.t), PeerPort: testport.Reserve(c.t),
		Key: crypto.FormatPublicKey(keys.Public(key)),
	}
}

// members returns the indexes of the replicas that have not been removed.
func (c *cluster) members() (all []int) {
	for i, n := range c.config.Nodes {
		if !n.Removed {
			all = append(all, i)
		}
	}
	return all
}

func (c *cluster) startAll() {
	for _, i := range c.members() {
		c.start(i, c.config)
	}
}

// start starts a replica and its front.
func (c *cluster) start(i int, cfg *config.Config) {
	n := c.nodes[i]
	stopReplica := c.runReplica(i, cfg)
	stopFront := c.liar.Front(c.t, testport.ListenOn(c.t, cfg.Nodes[i].Addr()), i, n.key, n.behind)
	n.stop = func() {
		stopFront()
		stopReplica()
	}
}

// runAt runs a replica in this process. It listens for its peers at the given address.
func (c *cluster) runAt(i int, cfg *config.Config, peerAddr string) (stop func()) {
	listen := func(addr string) net.Listener { return testport.ListenOn(c.t, addr) }
	log := slog.New(slog.NewTextHandler(c.t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))
	r, err := replica.New(replica.Options{
		Config: cfg, Index: i, StateMachine: application(cfg, c.truth), KeyFile: c.keyFile(i),
		Logger:         log.With("replica", i),
		PublicListener: listen(c.nodes[i].behind), PeerListener: listen(peerAddr),
	})
	c.check(err)

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := r.Run(ctx); err != nil {
			c.t.Logf("replica %d has stopped: %v", i, err) // A replica that has been removed stops by itself.
		}
	})

	return func() {
		cancel()
		running.Wait()
	}
}

func (c *cluster) stop() {
	var stopping sync.WaitGroup
	for _, n := range c.nodes {
		stopping.Go(n.stop)
	}
	stopping.Wait()
}

func (c *cluster) administer(f func(context.Context, *pbftclient.Client)) {
	c.callDirectly(request.AdminClient, c.adminKey, f)
}

// callDirectly calls f with a client that goes round the fronts, and so hears no lies.
func (c *cluster) callDirectly(id string, key ed25519.PrivateKey, f func(context.Context, *pbftclient.Client)) {
	o := pbftclient.FromConfig(c.config)
	o.Key = key
	o.ClientID = id
	for _, i := range c.members() {
		o.Replicas[i] = c.nodes[i].behind
	}
	client := must(pbftclient.New(o))
	defer client.Close()

	ctx, cancel := context.WithTimeout(c.t.Context(), testport.Patience)
	defer cancel()
	f(ctx, client)
}

// awaitCalm waits until all members vote and have executed the same batches, and returns their epoch.
func (c *cluster) awaitCalm() (epoch uint64) {
	c.administer(func(ctx context.Context, admin *pbftclient.Client) {
		testport.Until(c.t, "all replicas have executed the same batches", func() bool {
			m, err := admin.Membership(ctx)
			if err != nil || m.Pending || len(m.Voters) != len(c.members()) {
				return false
			}

			epoch = m.Epoch
			return !slices.ContainsFunc(m.Replicas, func(r pbftclient.ReplicaStatus) bool {
				return r.Err != nil || r.Claim.GetEpoch() != epoch ||
					r.Claim.GetLastExecuted() != m.Replicas[0].Claim.GetLastExecuted()
			})
		})
	})
	return epoch
}

// change orders an edit of the configuration, and waits for its epoch.
func (c *cluster) change(edit func(*config.Config)) {
	c.administer(func(ctx context.Context, admin *pbftclient.Client) {
		before, err := admin.Membership(ctx)
		c.check(err)
		change, err := admin.PlanChange(ctx, func(next *config.Config) error {
			edit(next)
			return nil
		})
		c.check(err)

		_, err = admin.Reconfigure(ctx, change)
		c.check(err)
		c.check(admin.AwaitEpoch(ctx, before.Epoch+1))
		c.config = must(c.config.WithShared(change.Settings))
	})
}

// replaceLeaver adds a replica, and then removes a correct one.
func (c *cluster) replaceLeaver() {
	added := c.addNode()
	c.change(func(next *config.Config) { next.Nodes = append(next.Nodes, added) })

	joining := *c.config
	joining.Joining = []string{added.Key}
	joining.ClusterState = config.Existing
	c.start(len(c.nodes)-1, &joining)
	c.awaitCalm()

	c.change(func(next *config.Config) { next.Nodes[leaver] = config.Node{Removed: true} })
	c.nodes[leaver].stop()
}

// seal stops the cluster and seals it, without losing a batch. The caller starts it again.
func (c *cluster) seal() {
	// A request that was held back may be ordered just as the replicas stop, so that only some of them have it.
	for attempts := 1; !c.trySeal(); attempts++ {
		if attempts == 5 {
			c.t.Fatal("the replicas never stop at the same batch")
		}
		c.startAll()
	}
}

// trySeal reports false, and keeps the configuration, if the replicas have stopped at different batches.
func (c *cluster) trySeal() bool {
	next := *c.config
	next.Epoch = c.awaitCalm() + 1
	next.DataDir = c.t.TempDir()
	c.stop()

	var votes []string
	var ends []uint64
	for _, i := range c.members() {
		sealed, err := replica.Seal(replica.SealOptions{
			Dir: must(c.config.LocateData(i)), Config: &next, Index: i, KeyFile: c.keyFile(i),
			StateMachine: application(&next, c.truth),
		})
		if err != nil && strings.Contains(err.Error(), "its state lacks") {
			c.t.Logf("replica %d has stopped too early, so they start again: %v", i, err)
			return false
		}
		c.check(err)
		votes = append(votes, sealed.Vote)
		ends = append(ends, sealed.Executed)
	}
	if slices.Min(ends) != slices.Max(ends) {
		c.t.Logf("the replicas have stopped at the batches %d, so they start again", ends)
		return false
	}

	next.Sealed = votes
	c.config = &next
	return true
}

// lag delays what the leaver hears from its peers. It needs the simulated network.
func (c *cluster) lag(delay time.Duration) {
	testport.Shape(c.t, c.config.Nodes[leaver].PeerAddr(), testport.Link{Delay: delay})
}
