//go:build linux

package faults

import (
	"errors"
	"flag"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

var (
	seed          = flag.Uint64("seed", 1, "seed of the clients' calls")
	callsPerFault = int64(longtest.Pick(150, 2000))
)

// settings makes epochs end soon after a change, and makes view changes quick.
const settings = "ckpt_interval: 16\nview_change_timeout: 1\nclient_retry: 0.5\nsync_interval: 0.1"

func TestMain(m *testing.M) { cluster.Main(m) }

// A load runs in the background from its start until verify is called.
type load interface {
	// progress waits until the load has done a fixed amount of further work.
	progress()
	// verify stops the load, and fails the test if anything that it has seen is wrong.
	verify()
}

func awaitMore(t *testing.T, counter *atomic.Int64, more int64) {
	t.Helper()
	want := counter.Load() + more
	cluster.Await(t, func() error {
		if got := counter.Load(); got < want {
			return fmt.Errorf("the load is stuck at %d of %d", got, want)
		}
		return nil
	})
}

// A run is a cluster with two proxies under one load.
type run struct {
	*cluster.Cluster
	load
	t       *testing.T
	proxies []*cluster.Proxy
}

// underEachLoad runs a sequence of faults once for each load. The loads cannot share a cluster, because the history
// must explain every revision.
func underEachLoad(t *testing.T, o cluster.Options, faults func(*run)) {
	o.Settings = settings
	for name, start := range map[string]func(*testing.T, []string) load{"history": startHistory, "recipes": startRecipes} {
		t.Run(name, func(t *testing.T) {
			r := &run{Cluster: cluster.Start(t, o), t: t}
			r.proxies = []*cluster.Proxy{r.StartProxy(), r.StartProxy()}
			r.load = start(t, []string{r.proxies[0].Addr, r.proxies[1].Addr})
			r.progress()
			faults(r)
			r.verify()
		})
	}
}

func TestCallsAndWatchesSurviveCrashes(t *testing.T) {
	underEachLoad(t, cluster.Options{}, func(r *run) {
		// After a change of settings, a replica without data must fetch a state instead of replaying the history.
		r.Administer("member", "set", "max_clients=20000", "--write")
		r.AwaitHealthy()
		for range longtest.Pick(1, 3) {
			r.crashPrimary()
			r.loseDisk()
			r.crashProxy()
			r.crashAllReplicas()
		}
	})
}

func (r *run) crashPrimary() {
	before, primary := r.Lead()
	r.Replica(primary).Kill()
	r.progress()
	if after, _ := r.Lead(); after == before {
		r.t.Fatalf("the view is still %d after its primary was killed", before)
	}
	r.StartReplica(primary)
	r.AwaitHealthy()
	r.progress()
}

func (r *run) loseDisk() {
	_, primary := r.Lead()
	backup := (primary + 2) % cluster.Replicas
	r.Replica(backup).Kill()
	r.Wipe(backup)
	r.progress()
	r.StartReplica(backup)
	cluster.Await(r.t, func() error {
		transfers, err := r.Metric(backup, "pbft_state_transfers_total")
		if err == nil && transfers == 0 {
			return errors.New("the replica has not fetched a state")
		}
		return err
	})
	r.AwaitHealthy()
	r.progress()
}

func (r *run) crashProxy() {
	r.proxies[0].Kill()
	r.proxies[0].Start()
	r.progress()
}

func (r *run) crashAllReplicas() {
	for i := range cluster.Replicas {
		r.Replica(i).Kill()
	}
	for i := range cluster.Replicas {
		r.StartReplica(i)
	}
	r.AwaitHealthy()
	r.progress()
}

func TestALiarFalsifiesNoResultOrEvent(t *testing.T) {
	const liar = 1
	underEachLoad(t, cluster.Options{Lie: "replies", Liar: liar}, func(r *run) {
		r.awaitLies(liar)
		for _, primary := r.Lead(); primary != liar; _, primary = r.Lead() {
			r.Administer("handover")
		}
		r.progress()
		r.crashProxy()
	})
}

func TestAnEquivocatingPrimaryFalsifiesNoResultOrEvent(t *testing.T) {
	underEachLoad(t, cluster.Options{Lie: "equivocate"}, func(r *run) { r.awaitLies(0) })
}

// awaitLies keeps the load going until the proxies have asked the liar for values and events, and it has lied.
func (r *run) awaitLies(liar int) {
	cluster.Await(r.t, func() error {
		r.progress()
		for _, lie := range []string{"changed a value", "changed an event", "dropped an event"} {
			if !strings.Contains(r.Replica(liar).Log(), "liar: "+lie) {
				return fmt.Errorf("the liar has not %s", lie)
			}
		}
		return nil
	})
}
