package replica_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"iter"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftbackup"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A foundedSample is an archive with a cluster that four organisations founded with the programs of a release.
// testdata/released/README.md describes each one.
type foundedSample struct {
	archive string
	app     statemachine.StateMachine // app is nil for a built-in application.
	resume  time.Time                 // resume is the time at which the tests start the cluster again.
	bases   []string                  // bases names the earlier backups of the series, if backup.pbft is an increment.
	void    int                       // void counts the void proposals, which are listed before the open one.
}

// A foundedCluster is an unpacked foundedSample.
type foundedCluster struct {
	foundedSample
	t      *testing.T
	ctx    context.Context // ctx limits every wait.
	dir    string
	cfg    *config.Config // cfg is the configuration of the running cluster.
	keys   []string       // keys names the key files of its replicas.
	backup *pbftbackup.Info

	restored   bool // restored is set once the cluster has begun from the backup, which is a rollback.
	restoredAt time.Time
}

// run unpacks the sample, verifies its backup, and calls f on the fake clock. The test must not be parallel, because
// listen replaces the dialer of the whole process.
func (s foundedSample) run(t *testing.T, f func(c *foundedCluster)) {
	skipIfShort(t)
	testport.SimulateAt(t, s.resume, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		dir := filepath.Dir(unpack(t, filepath.Join("testdata", "released", s.archive)))
		c := &foundedCluster{foundedSample: s, t: t, ctx: ctx, dir: dir}
		var err error
		c.backup, err = pbftbackup.Verify(bytes.NewReader(c.read("backup.pbft")), c.load("pbft.yaml"), pbftbackup.Options{})
		c.must(err)
		f(c)
	})
}

func (c *foundedCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *foundedCluster) read(name string) []byte {
	c.t.Helper()
	text, err := os.ReadFile(filepath.Join(c.dir, name))
	c.must(err)
	return text
}

func (c *foundedCluster) load(name string) *config.Config {
	c.t.Helper()
	cfg, err := config.Load(filepath.Join(c.dir, name))
	c.must(err)
	cfg.DataDir = filepath.Join(c.dir, "data")
	return cfg
}

func (c *foundedCluster) has(name string) bool {
	_, err := os.Stat(filepath.Join(c.dir, name))
	return err == nil
}

// loadLatest loads the last configuration that the release wrote.
func (c *foundedCluster) loadLatest() *config.Config {
	if c.has("current.yaml") {
		return c.load("current.yaml")
	}
	return c.load("pbft.yaml")
}

// keyFiles returns the key file of each replica, which is empty if the replica has no key.
func (c *foundedCluster) keyFiles() []string {
	nodes := c.loadLatest().Nodes
	files := make([]string, len(nodes))
	for i, node := range nodes {
		if node.Key != "" {
			files[i] = filepath.Join(c.dir, fmt.Sprintf("replica-%d.pem", i))
		}
	}
	return files
}

// start starts the replicas on the release's data, with the file that they were founded with. It checks that each of
// them arrives at the state that the release certified last, which is the one in the backup.
func (c *foundedCluster) start() *pbftclient.Status {
	c.serve(c.load("pbft.yaml"), c.keyFiles())
	status, err := c.client("admin-0").WaitHealthy(c.ctx)
	c.must(err)
	for _, r := range status.Replicas {
		if r.Claim.GetLastExecuted() < c.backup.N || r.Claim.GetLowWatermark() < c.backup.N {
			c.t.Errorf("replica %d is behind the checkpoint at batch %d: %v", r.Index, c.backup.N, r.Claim)
		}
	}
	c.checkOwnStates(status)
	return status
}

// checkOwnStates checks that no replica has diverged, or has needed the state of the others.
func (c *foundedCluster) checkOwnStates(status *pbftclient.Status) {
	for _, r := range status.Replicas {
		for _, counter := range r.Claim.GetCounters() {
			if name := counter.GetName(); (name == "diverged" || name == "states_installed") && counter.GetValue() > 0 {
				c.t.Errorf("replica %d did not arrive at the certified state by itself: %v", r.Index, counter)
			}
		}
	}
}

// restore starts a new cluster from the release's backup.
func (c *foundedCluster) restore() {
	c.restored, c.restoredAt = true, time.Now()
	old := c.loadLatest()
	files, lines := replicatest.MakeKeys(c.t, len(old.Nodes))
	next, keyFiles := *old, map[int]string{}
	next.ClusterID, next.FormerIDs = crypto.ClusterID{1}, []crypto.ClusterID{old.ClusterID}
	next.Epoch, next.DataDir, next.Nodes = 1, filepath.Join(c.dir, "restored"), slices.Clone(old.Nodes)
	for i, node := range old.Nodes {
		made := files[i]
		files[i] = ""
		if node.Key != "" {
			// The keys stay with the sample, so that they outlast this run of the cluster.
			files[i] = filepath.Join(c.dir, fmt.Sprintf("restored-%d.pem", i))
			c.must(os.Rename(made, files[i]))
			next.Nodes[i].Key = strings.TrimPrefix(lines[i], ", key: ")
		}
		if !node.Removed {
			keyFiles[i] = files[i]
		}
	}
	var bases []string
	for _, name := range c.bases {
		bases = append(bases, filepath.Join(c.dir, name))
	}
	from := old
	if len(bases) > 0 {
		from = c.load("pbft.yaml") // Only a file from the time of the first backup proves a whole series.
	}
	done, err := replica.Restore(replica.RestoreOptions{
		Backup: bytes.NewReader(c.read("backup.pbft")), Bases: bases, From: from,
		Config: &next, KeyFiles: keyFiles, Rollback: c.restoredAt,
	})
	c.must(err)
	if len(done.Differences) > 0 {
		c.t.Errorf("the backup's settings differ from the release's last file: %q", done.Differences)
	}
	for _, r := range done.Replicas {
		next.Sealed = append(next.Sealed, r.Vote)
	}
	c.serve(&next, files)
}

// serve runs the replicas of a configuration, except for those that are down, until the test ends.
func (c *foundedCluster) serve(cfg *config.Config, keyFiles []string, down ...int) {
	c.cfg = cfg
	c.keys = keyFiles
	listeners := c.listen()
	var running sync.WaitGroup
	c.t.Cleanup(running.Wait)
	logger := slog.New(slog.NewTextHandler(c.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	for i, node := range cfg.Nodes {
		if node.Removed {
			continue
		}
		if slices.Contains(down, i) {
			c.must(listeners[node.Addr()].Close())
			c.must(listeners[node.PeerAddr()].Close())
			continue
		}
		r, err := replica.New(replica.Options{
			Config: cfg, Index: i, KeyFile: keyFiles[i], StateMachine: c.app, Logger: logger.With("replica", i),
			PublicListener: listeners[node.Addr()], PeerListener: listeners[node.PeerAddr()],
		})
		c.must(err)
		running.Go(func() {
			if err := r.Run(c.t.Context()); err != nil {
				c.t.Errorf("replica %d: %v", i, err)
			}
		})
	}
}

// listen returns an in-memory listener for each address in the configuration, and routes connections to them. The
// addresses are part of the replicated state, so the test cannot choose others.
func (c *foundedCluster) listen() map[string]net.Listener {
	listeners := map[string]net.Listener{}
	for _, node := range c.cfg.Nodes {
		listeners[node.Addr()], listeners[node.PeerAddr()] = testport.Listen(c.t), testport.Listen(c.t)
	}
	testhook.SetDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		if ln := listeners[addr]; ln != nil {
			return testport.Dial(ctx, ln.Addr().String())
		}
		return nil, fmt.Errorf("%s is not an address of the sample", addr)
	})
	c.t.Cleanup(func() { testhook.SetDialer(testport.Dial) })
	return listeners
}

func (c *foundedCluster) key(name string) ed25519.PrivateKey {
	key, _, err := pbftclient.ReadKey(filepath.Join(c.dir, name+".pem"))
	c.must(err)
	return key
}

// client returns a client with the named key, such as alice or admin-0.
func (c *foundedCluster) client(name string) *pbftclient.Client {
	id, _, _ := strings.Cut(name, "-")
	return c.connect(id, c.key(name))
}

// connect returns a client with an id and a key, which is nil if the cluster has no keys.
func (c *foundedCluster) connect(id string, key ed25519.PrivateKey) *pbftclient.Client {
	o := pbftclient.FromConfig(c.cfg)
	o.Key = key
	o.ClientID = id
	o.Unchecked = true // The tests compare the results, refusals included, with those of the release.
	client, err := pbftclient.New(o)
	c.must(err)
	c.t.Cleanup(func() { _ = client.Close() })
	return client
}

// enactProposal gives the open proposal its third approval, and returns the client to which it grants access. A
// restore has voided the proposal, so its grant is then proposed again.
func (c *foundedCluster) enactProposal() *pbftclient.Client {
	id, err := pbftclient.ParseProposalID(strings.TrimSpace(string(c.read("proposal.txt"))))
	c.must(err)
	admin := c.client("admin-3")
	open, err := admin.ReviewProposals(c.ctx, false)
	c.must(err)
	for range c.void {
		if len(open) == 0 || fmt.Sprint(open[0].State) != "void" {
			c.t.Fatalf("the proposals are %+v, want a void one first", open)
		}
		open = open[1:]
	}
	if len(open) != 1 || open[0].ID != id || len(open[0].Approvals) != 2 || (!c.restored && open[0].Needed != 3) {
		c.t.Fatalf("the proposals are %+v, want only %v, with 2 of 3 approvals", open, id)
	}
	if c.restored {
		if open[0].State != pbftclient.ProposalVoid {
			c.t.Fatalf("the proposal is %v after a restore, want it to be void", open[0].State)
		}
		c.vote(func(admin *pbftclient.Client) (*pbftclient.Plan, error) {
			return admin.PlanGrant(c.ctx, *open[0].Grant)
		})
		return c.client("bob")
	}

	plan, err := admin.PlanApproval(c.ctx, id, false)
	c.must(err)
	effect, err := admin.Apply(c.ctx, plan)
	if err != nil || effect.Message != "granted" {
		c.t.Fatalf("the third approval had the effect %+v and the error %v, want a grant", effect, err)
	}
	return c.client("bob")
}

// A feedLine holds the fields of a line of "pbft dump --json" or "pbft dump --events".
type feedLine struct {
	Position, Client, Topic string
	Time                    time.Time
	Number                  uint64
	Op                      []byte `json:"op_base64"`
	Result                  []byte `json:"result_base64"`
	Data                    []byte `json:"data_base64"`
}

func (l feedLine) equal(m feedLine) bool {
	return l.Position == m.Position && l.Client == m.Client && l.Topic == m.Topic && l.Time.Equal(m.Time) &&
		l.Number == m.Number && bytes.Equal(l.Op, m.Op) && bytes.Equal(l.Result, m.Result) && bytes.Equal(l.Data, m.Data)
}

// expectFeed checks that a feed begins with the lines that the release printed to the named file.
func (c *foundedCluster) expectFeed(name string, next func() feedLine) {
	c.t.Helper()
	lines := slices.Collect(bytes.Lines(c.read(name)))
	if len(lines) == 0 {
		c.t.Fatalf("%s is empty", name)
	}
	for _, line := range lines {
		var want feedLine
		c.must(json.Unmarshal(line, &want))
		if got := next(); !got.equal(want) {
			c.t.Fatalf("the feed has %.1000s where the release had %.1000s", fmt.Sprintf("%+v", got), line)
		}
	}
}

// checkLog checks that followers get the operations and results that the release reported, and returns them.
func (c *foundedCluster) checkLog(client *pbftclient.Client) (entries []pbftclient.Entry) {
	next, stop := iter.Pull2(client.FollowLog(c.ctx, pbftclient.Position{}))
	defer stop()
	c.expectFeed("log.json", func() feedLine {
		e, err, _ := next()
		c.must(err)
		entries = append(entries, e)
		return feedLine{
			Position: e.Position.String(), Time: e.Time.UTC(), Client: e.Client, Number: e.Number, Op: e.Op, Result: e.Result,
		}
	})
	return entries
}

// checkEvents checks that followers get the events that the release reported.
func (c *foundedCluster) checkEvents(client *pbftclient.Client) {
	next, stop := iter.Pull2(client.FollowEvents(c.ctx, pbftclient.Position{}))
	defer stop()
	c.expectFeed("events.json", func() feedLine {
		e, err, _ := next()
		c.must(err)
		return feedLine{Position: e.Position.String(), Time: e.Time.UTC(), Topic: e.Topic, Data: e.Data}
	})
}

// checkReceipt verifies the release's receipt, and checks that the replicas can still sign the same statement.
func (c *foundedCluster) checkReceipt() {
	old, err := pbftclient.ParseReceipt(c.read("receipt.json"))
	c.must(err)
	_, err = pbftclient.VerifyReceipt(c.load("current.yaml"), old)
	c.must(err)
	session, err := c.client("alice").Session(old.GetClient())
	c.must(err)
	fresh, err := session.Receipt(c.ctx, old.GetNumber())
	c.must(err)
	if fresh.GetN() != old.GetN() || !bytes.Equal(fresh.GetOp(), old.GetOp()) ||
		!bytes.Equal(fresh.GetResult(), old.GetResult()) {
		c.t.Errorf("the replicas sign the receipt %v, but the release signed %v", fresh, old)
	}
}
