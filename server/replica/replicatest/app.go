package replicatest

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Options describe a cluster for [StartApp]. The zero value describes four replicas without keys.
type Options struct {
	// Replicas is the number of replicas. Zero means four.
	Replicas int
	// Keys gives keys to the replicas, and requires clients to sign their requests, as in a cluster from "pbftd init".
	Keys bool
	// Settings holds additional configuration keys and their values, such as "app_version": "0".
	Settings map[string]string
}

// StartApp starts a cluster that runs the application which newApp creates, and waits until all replicas are ready.
// newApp is called whenever a replica starts.
//
// Like a cluster from "pbftd init", the cluster keeps its data on disk, and begins with the newest versions of the
// service's rules and of the application. Its data is in a temporary directory.
func StartApp(t testing.TB, newApp func() statemachine.StateMachine, o Options) *Cluster {
	t.Helper()
	if o.Replicas < 0 {
		t.Fatalf("Options.Replicas must not be negative, got %d", o.Replicas)
	}
	check(t, apps.CheckMethods(newApp()))

	settings := map[string]string{
		"durability": config.Disk, rules.RulesVersionName: fmt.Sprint(rules.Latest),
		"view_change_timeout": "2", // The test may stop the replica that is next in line to be the primary.
	}
	maps.Copy(settings, o.Settings)
	extra := string(apps.App{Name: "app", New: newApp, Settings: settings}.YAML())

	testhook.UseSmallSegments()
	c := &Cluster{t: t, newestApp: newApp}
	n := cmp.Or(o.Replicas, 4)
	if o.Keys {
		return startSigned(c, n, extra)
	}
	return start(c, t.TempDir(), make([]string, n), extra)
}

// clientIDs is the number of client ids that Cluster.Client grants to a name.
const clientIDs = 64

// Client returns a client whose client id is name, creating it on the first call for that name. If clients need keys,
// it gets a new key with the rights to submit and to read. The client is closed when the test ends. It keeps working
// while replicas are stopped, restarted and upgraded.
//
// Client must be called from the test's goroutine. The client that it returns may be used from any goroutine.
func (c *Cluster) Client(name string) *pbftclient.Client {
	c.t.Helper()
	if client := c.clients[name]; client != nil {
		return client
	}
	o := pbftclient.FromConfig(c.Config)
	o.ClientID = name
	switch {
	case c.Admin == nil:
	case name == request.AdminClient:
		o.Key = c.Admin
	default:
		o.Key = c.keyOf(statemachine.Op{Client: name}.Caller())
	}
	client, err := pbftclient.New(o)
	check(c.t, err)
	c.t.Cleanup(func() { _ = client.Close() })
	if c.clients == nil {
		c.clients = make(map[string]*pbftclient.Client)
	}
	c.clients[name] = client
	return client
}

// AdminClient returns the client that has the administrator's key, if clients need keys.
func (c *Cluster) AdminClient() *pbftclient.Client { return c.Client(request.AdminClient) }

// keyOf returns the key to which a name has been granted. If there is none, it creates a key and grants the name to it.
func (c *Cluster) keyOf(name string) ed25519.PrivateKey {
	c.t.Helper()
	if name == request.AdminClient {
		return c.Admin
	}
	if key := c.clientKeys[name]; key != nil {
		return key
	}
	public, key, err := ed25519.GenerateKey(rand.Reader)
	check(c.t, err)
	c.administer("grant rights to "+name, func(ctx context.Context, admin *pbftclient.Client) (pbftclient.Result, error) {
		return admin.Grant(ctx, pbftclient.Grant{
			Name: name, Key: [ed25519.PublicKeySize]byte(public), IDs: clientIDs,
			Rights: pbftclient.RightSubmit | pbftclient.RightRead,
		})
	})
	if c.clientKeys == nil {
		c.clientKeys = make(map[string]ed25519.PrivateKey)
	}
	c.clientKeys[name] = key
	return key
}

// patience is how long a test waits for the cluster before it considers the cluster stuck.
const patience = 2 * time.Minute

// administer makes an administrator's request, and fails the test unless it takes effect.
func (c *Cluster) administer(what string, do func(context.Context, *pbftclient.Client) (pbftclient.Result, error)) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	if _, err := do(ctx, c.AdminClient()); err != nil {
		c.t.Fatalf("cannot %s: %v", what, err)
	}
}

// await polls until done reports true, and fails the test if that takes too long.
func (c *Cluster) await(what string, done func() bool) {
	c.t.Helper()
	for deadline := time.Now().Add(patience); !done(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			c.t.Fatalf("timed out after %v while waiting until %s", patience, what)
		}
	}
}

// Upgrade replaces the server of replica i: it stops the replica if it is running, starts it with another
// application, and waits until it is ready. The cluster's version stays the same until [Cluster.SetAppVersion] is
// called. To roll out a new server without downtime, call Upgrade for one replica after another.
func (c *Cluster) Upgrade(i int, newApp func() statemachine.StateMachine) {
	c.t.Helper()
	c.StopReplica(i)
	c.nodes[i].newApp = newApp
	c.newestApp = newApp
	c.Restart(i)
	c.WaitReady(i)
}

// SetAppVersion raises app_version, and waits until all running replicas use the new version. They must support it.
//
// If clients have keys, the administrator makes the change while the cluster keeps running. A cluster without keys has
// no administrator, so it is stopped, sealed and started again, as its operators would have to do. In that case all
// replicas must be running, and no requests may be in flight.
func (c *Cluster) SetAppVersion(version uint64) {
	c.t.Helper()
	for i, n := range c.nodes {
		if n.running() && n.maxVersion < version {
			c.t.Fatalf("replica %d supports app_version %d at most, not %d; call Upgrade first", i, n.maxVersion, version)
		}
	}
	if c.Admin == nil {
		c.seal(func(next *config.Config) { next.AppVersion = version })
		return
	}
	c.administer("set app_version", func(ctx context.Context, admin *pbftclient.Client) (pbftclient.Result, error) {
		change, err := admin.PlanChange(ctx, func(next *config.Config) error {
			next.AppVersion = version
			return nil
		})
		if err != nil {
			return pbftclient.Result{}, err
		}
		return admin.Reconfigure(ctx, change)
	})
	for i, n := range c.nodes {
		c.await(fmt.Sprintf("replica %d uses app_version %d", i, version), func() bool {
			return !n.running() || c.Status(i).GetAppVersion() == version
		})
	}
}

// seal stops the cluster once all replicas have executed the same batches, and starts it again in a new epoch with an
// edited configuration.
func (c *Cluster) seal(edit func(next *config.Config)) {
	c.t.Helper()
	for i, n := range c.nodes {
		if !n.running() {
			c.t.Fatalf("replica %d must be running for a cluster without keys to change its settings", i)
		}
	}

	epoch := uint64(0)
	c.await("all replicas have executed the same batches", func() bool {
		first := c.Status(0)
		epoch = first.GetEpoch()
		for i := range c.nodes {
			if s := c.Status(i); s.GetLastExecuted() != first.GetLastExecuted() || s.GetEpoch() != epoch {
				return false
			}
		}
		return true
	})
	c.Stop()

	next := *c.Config
	next.Epoch = epoch + 1
	next.Sealed = nil
	next.DataDir = c.t.TempDir()
	edit(&next)

	var votes []string
	for i, n := range c.nodes {
		o := replica.SealOptions{Dir: c.DataDir(i), Config: &next, Index: i, KeyFile: c.keyFile(i)}
		if n.newApp != nil {
			o.StateMachine = n.newApp()
		}
		sealed, err := replica.Seal(o)
		if err != nil {
			c.t.Fatalf("cannot seal replica %d: %v", i, err)
		}
		votes = append(votes, sealed.Vote)
	}

	next.Sealed = votes
	c.Config = &next
	c.RestartAll()
}

// DataDir returns the data directory of replica i.
func (c *Cluster) DataDir(i int) string {
	c.t.Helper()
	dir, err := c.Config.LocateData(i)
	check(c.t, err)
	return dir
}
