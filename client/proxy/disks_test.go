//go:build !quick

package proxy

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// withDisks runs a test with a proxy in front of a durable store.
func withDisks(t *testing.T, replicas int, test func(*testing.T, *running)) {
	testport.Simulate(t, func(t *testing.T) {
		const settings = "durability: disk\nstate_machine: kv\nview_change_timeout: 2\nrules_version: "
		c := replicatest.StartSigned(t, replicas, fmt.Sprint(settings, rules.Latest))
		client, _ := routedClient(t, c)
		o := Options{Client: client, Name: "web", Config: c.Config, Logger: slog.New(slog.DiscardHandler)}
		ln := testport.Listen(t)

		ctx, stop := context.WithCancel(t.Context())
		var serving sync.WaitGroup
		defer serving.Wait()
		defer stop()
		serving.Go(func() {
			if err := Serve(ctx, ln, o); err != nil {
				t.Errorf("the proxy ended with: %v", err)
			}
		})

		time.Sleep(connectTime)
		test(t, &running{Cluster: c, addr: ln.Addr().String()})
	})
}

func (r *running) setDisksFull(full bool, which ...int) {
	for _, i := range which {
		testhook.SetDiskFull(r.DataDir(i), full)
	}
}

func TestWritesGet503AtOnceWhileDisksAreLowAndResumeByThemselves(t *testing.T) {
	withDisks(t, 4, func(t *testing.T, r *running) {
		r.want(t, "POST", "/request", `{"data":"put a 1"}`, "200 OK")
		r.setDisksFull(true, 2, 3)
		time.Sleep(3 * time.Second)

		began := time.Now()
		r.want(t, "POST", "/request", `{"data":"put a 2"}`, "503", "low on disk space")
		r.want(t, "POST", "/request", `{"data":"put a 2","idempotency_key":"k"}`, "503", "low on disk space")
		if took := time.Since(began); took > time.Second {
			t.Errorf("the refusals took %v", took)
		}
		r.want(t, "GET", "/readyz", "", "200 OK")
		r.want(t, "POST", "/read", `{"data":"get a"}`, "200 OK", `"result":"1"`)

		// The cluster would lose its quorum if the other disk filled up too.
		r.StopReplica(3)
		time.Sleep(5 * time.Second)
		r.want(t, "POST", "/request", `{"data":"put a 3"}`, "503", "low on disk space")
		r.want(t, "POST", "/read", `{"data":"get a"}`, "200 OK", `"result":"1"`)

		r.setDisksFull(false, 2)
		time.Sleep(3 * time.Second)
		r.want(t, "POST", "/request", `{"data":"put a 3"}`, "200 OK")
	})
}

func TestAProxyStaysReadyWhileAllDisksAreLow(t *testing.T) {
	withDisks(t, 4, func(t *testing.T, r *running) {
		r.want(t, "POST", "/request", `{"data":"put a 1"}`, "200 OK")
		r.setDisksFull(true, 0, 1, 2, 3)
		time.Sleep(5 * time.Second)

		r.want(t, "GET", "/readyz", "", "200 OK")
		r.want(t, "POST", "/read", `{"data":"get a"}`, "200 OK", `"result":"1"`)
		r.want(t, "POST", "/request", `{"data":"put a 2"}`, "503", "low on disk space")
	})
}

func TestAProxyWritesWhileAQuorumHasRoomEvenIfMoreThanFDisksAreLow(t *testing.T) {
	withDisks(t, 6, func(t *testing.T, r *running) {
		r.setDisksFull(true, 4, 5)
		time.Sleep(5 * time.Second)
		r.want(t, "POST", "/request", `{"data":"put a 1"}`, "200 OK")
	})
}

func TestAWriteThatLowDisksOvertakeGets503OnlyIfItIsSafeToRepeat(t *testing.T) {
	for body, want := range map[string][]string{
		`{"data":"put a 1","idempotency_key":"k"}`: {"503", "low on disk space", "may have been executed"},
		`{"data":"put a 1"}`:                       {"424", `"retry"`},
	} {
		withDisks(t, 4, func(t *testing.T, r *running) {
			r.want(t, "POST", "/request", `{"data":"put a 0"}`, "200 OK")

			// The clock stands still while the test looks, so the proxy has not asked again by the time of the write.
			r.setDisksFull(true, 0, 1, 2, 3)
			testport.Until(t, "the replicas refuse", func() bool { return len(r.Status(0).GetLowDisks()) == 4 })
			r.want(t, "POST", "/request", body, want...)
		})
	}
}

func TestAProxyLogsAndExportsWhetherItsKeyMayWrite(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartSigned(t, 4, "")
		client, _ := routedClient(t, c)
		var log strings.Builder
		present := func() *pbftclient.Client { return client }
		monitor := door.NewMonitor(present, func() error { return nil }, slog.New(slog.NewTextHandler(&log, nil)))

		grants, err := c.AdminClient().Grants(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		web := grants[slices.IndexFunc(grants, func(g pbftclient.GrantInfo) bool { return g.Name == "web" })]
		key, err := crypto.ParsePublicKey(web.Key)
		if err != nil {
			t.Fatal(err)
		}
		grant := pbftclient.Grant{Name: web.Name, Key: [32]byte(key), IDs: web.IDs}

		for _, step := range []struct {
			rights pbftclient.Rights
			metric float64
			line   string
		}{
			{pbftclient.RightSubmit, 1, `INFO msg="this proxy's key may write"`},
			{pbftclient.RightRead, 0, `WARN msg="this proxy's key may no longer write`},
			{pbftclient.RightRead, 0, ""},
		} {
			grant.Rights = step.rights
			if _, err := c.AdminClient().Grant(t.Context(), grant); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)

			log.Reset()
			if err := monitor.CheckKey(t.Context(), "web"); err != nil {
				t.Fatal(err)
			}
			if got := log.String(); !strings.Contains(got, step.line) || (got == "") != (step.line == "") {
				t.Errorf("with the rights %v, the proxy logged %q, want %q", step.rights, got, step.line)
			}
			if got := gauge(t, monitor, "pbft_proxy_may_write"); got != step.metric {
				t.Errorf("with the rights %v, pbft_proxy_may_write is %v", step.rights, got)
			}
		}
	})
}

func gauge(t *testing.T, monitor *door.Monitor, name string) float64 {
	families, err := monitor.Registry().Gather()
	for _, f := range families {
		if f.GetName() == name {
			return f.GetMetric()[0].GetGauge().GetValue()
		}
	}
	t.Fatalf("the metric is missing (%v)", err)
	return 0
}
