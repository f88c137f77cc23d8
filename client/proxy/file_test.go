//go:build !quick

package proxy

import (
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/internal/privateapi"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// A watcher is a client whose log a test can read.
type watcher struct {
	*pbftclient.Client
	log  *slog.Logger
	path string
}

func newWatcher(t *testing.T, c *replicatest.Cluster, file *config.Config, shared privateapi.Shared) watcher {
	out, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = out.Close() })

	// The addresses are not the cluster's, as with tunnels, which must not make the file look outdated.
	o := pbftclient.FromConfig(file)
	if shared.Reread == nil {
		copy(o.Replicas, testport.NewRoute(t, o.Replicas[:4]...).Addrs())
	}
	o.Key = c.Admin
	o.ClientID = request.AdminClient
	o.Streams = pbftclient.AllStreams
	o.Logger = slog.New(slog.NewTextHandler(out, nil))
	private.Set(&o, shared)

	client, err := pbftclient.New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return watcher{Client: client, log: o.Logger, path: out.Name()}
}

func (w watcher) wantWarnings(t *testing.T, want int) {
	t.Helper()
	time.Sleep(10 * time.Second)
	text, _ := os.ReadFile(w.path)
	if got := strings.Count(string(text), membership.StaleFileWarning); got != want {
		t.Errorf("got %d warnings about the file, want %d:\n%s", got, want, text)
	}
}

// change makes an edit, and returns the configuration that results.
func change(t *testing.T, c *replicatest.Cluster, edit pbftclient.Edit) *config.Config {
	admin := c.AdminClient()
	plan, err := admin.PlanEdit(t.Context(), edit, false)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := admin.Apply(t.Context(), plan); err != nil {
		t.Fatal(err)
	}
	time.Sleep(20 * time.Second)
	return plan.After
}

func setLimit(clients int) pbftclient.Edit {
	return pbftclient.SetValues(config.Value{Name: "max_clients", Value: fmt.Sprint(clients)})
}

func TestAClientWarnsOnceOfARetiredKeyInItsFile(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartSigned(t, 5, "")
		old := newWatcher(t, c, c.Config, privateapi.Shared{})
		change(t, c, setLimit(7000))
		old.wantWarnings(t, 0)

		current := change(t, c, pbftclient.RemoveReplica(4))
		change(t, c, setLimit(8000))
		old.wantWarnings(t, 1)
		newWatcher(t, c, c.Config, privateapi.Shared{}).wantWarnings(t, 1)

		fresh := newWatcher(t, c, current, privateapi.Shared{})
		change(t, c, setLimit(9000))
		fresh.wantWarnings(t, 0)
	})
}

// watchFile runs a proxy's monitor with the cluster's present file. want checks its warnings so far, and its metric.
func watchFile(
	t *testing.T, c *replicatest.Cluster,
) (onDisk *atomic.Pointer[config.Config], want func(warnings int, metric float64)) {
	onDisk = new(atomic.Pointer[config.Config])
	onDisk.Store(c.Config)
	w := newWatcher(t, c, c.Config, privateapi.Shared{
		Reread: func() (*membership.Cluster, error) { return membership.FromFile(onDisk.Load()) },
	})

	keeper := door.NewKeeper(w.Client, request.AdminClient, nil, w.log)
	monitor := door.NewMonitor(keeper.Client, keeper.Unready, w.log)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { keeper.Run(t.Context(), monitor) })

	return onDisk, func(warnings int, metric float64) {
		t.Helper()
		w.wantWarnings(t, warnings)
		if got := gauge(t, monitor, "pbft_proxy_config_outdated"); got != metric {
			t.Errorf("the metric is %v, want %v", got, metric)
		}
	}
}

func TestAProxyReportsAnOutdatedFileUntilItIsReplaced(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartSigned(t, 5, "")
		onDisk, want := watchFile(t, c)
		change(t, c, setLimit(7000))
		want(0, 0)

		current := change(t, c, pbftclient.RemoveReplica(4))
		want(1, 1)

		onDisk.Store(current)
		want(1, 0)
	})
}

// sealAndMove starts the cluster again in a new epoch, with other ports for the given replicas.
func sealAndMove(t *testing.T, c *replicatest.Cluster, moved ...int) {
	c.Stop()
	next := *c.Config
	next.Epoch++
	next.Sealed = nil
	next.DataDir = t.TempDir()
	next.Nodes = slices.Clone(next.Nodes)
	for _, i := range moved {
		free := testport.Listen(t)
		next.Nodes[i].Port = int(netip.MustParseAddrPort(free.Addr().String()).Port())
		free.Close()
	}

	var votes []string
	for i := range next.Nodes {
		sealed, err := replica.Seal(replica.SealOptions{Dir: c.DataDir(i), Config: &next, Index: i, KeyFile: c.Keys[i]})
		check(t, err)
		votes = append(votes, sealed.Vote)
	}
	next.Sealed = votes
	c.Config = &next
	c.RestartAll()
	time.Sleep(20 * time.Second)
}

func TestAProxyTellsASealThatHasMovedItsQuorumFromAnOutage(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartSigned(t, 4, "durability: disk")
		_, want := watchFile(t, c)
		want(0, 0)

		// The file is now older than the cluster, but still leads to it.
		sealAndMove(t, c)
		c.StopReplica(2)
		c.StopReplica(3)
		want(0, 0)

		c.RestartAll()
		want(0, 0)
		sealAndMove(t, c, 2, 3)
		want(1, 1)
	})
}
