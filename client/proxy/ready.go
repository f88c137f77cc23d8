package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// This file decides whether the proxy is ready, and whether it accepts requests.

const (
	// connectTime is the period after start-up during which requests wait for the replicas to be connected.
	connectTime = 10 * time.Second
	// reconnectTime is how long they wait later on. A change of the voters can end all streams at once.
	reconnectTime = 2 * time.Second
	// readyInterval is the time between two checks that the cluster can order requests.
	readyInterval = time.Second
)

// watchOrdering keeps d.ordering current until ctx ends. Connections alone say little, because a connected replica may
// hang or have no vote.
func (d *proxy) watchOrdering(ctx context.Context) {
	for {
		client := d.key.Client()
		err := private.Of(client).CheckOrdering(ctx)
		if client == d.key.Client() { // A client that has been replaced fails because it is closed.
			d.ordering.Store(&err)
		}

		pause := readyInterval
		if err != nil { // Callers are waiting for the proxy to become ready.
			pause /= 5
		}
		if !wait.Sleep(ctx, pause) {
			return
		}
	}
}

// Ready implements api.Backend.
func (d *proxy) Ready() error {
	if d.door.Stopping() {
		return door.ErrStopping
	}
	if err := private.Of(d.key.Client()).Unusable(); err != nil {
		return err
	}
	if err := d.key.Unready(); err != nil {
		return err
	}
	if err := d.connected(); err != nil {
		return err
	}
	if err := d.dismisser.CutOff(); err != nil {
		return err
	}
	if checked := d.ordering.Load(); checked != nil {
		return *checked
	}
	return errors.New("the replicas have not said yet whether they are ready")
}

// voters has the size of the cluster, from which the thresholds follow. The indexes of its members may differ.
func (d *proxy) voters() quorum.Voters { return quorum.Everybody(d.key.Client().Members()) }

// connected returns nil if a quorum of the replicas is connected.
func (d *proxy) connected() error {
	voters := d.voters()
	if up := d.key.Client().Connected(); up < voters.Quorum() {
		return fmt.Errorf("%d of %d replicas are connected, but %d are needed", up, voters.Len(), voters.Quorum())
	}
	return nil
}

// Accepts implements api.Backend. It fails if callers would wait for an answer that cannot come.
func (d *proxy) Accepts() error {
	if err := cmp.Or(d.key.Changing(), d.reachable()); err != nil {
		return err
	}
	return d.disks.Err()
}

// reachable fails while fewer than f+1 replicas are connected, except just after start-up, or if that is because they
// refuse the key.
func (d *proxy) reachable() error {
	if err := private.Of(d.key.Client()).Unusable(); err != nil {
		return err
	}
	excused := time.Since(d.began) < connectTime || d.key.Problem() != nil
	if excused || d.key.Client().Connected() >= d.voters().WeakQuorum() {
		d.reached.Store(int64(time.Since(d.began)))
		return nil
	}
	return d.connected()
}

// awaitReplicas waits briefly for connections that have only just been lost, or until ctx ends.
func (d *proxy) awaitReplicas(ctx context.Context) {
	for ctx.Err() == nil && d.reachable() != nil && time.Since(d.began) < time.Duration(d.reached.Load())+reconnectTime {
		wait.Sleep(ctx, reconnectTime/100)
	}
}

// isProbe reports whether a request at the main port is a health check.
func isProbe(r *http.Request) bool {
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	return reads && (r.URL.Path == "/healthz" || r.URL.Path == "/readyz")
}

// probeHandler serves Options.Probes. It has /livez too, so that the same probes suit both proxies.
func (d *proxy) probeHandler(monitor *door.Monitor) *http.ServeMux {
	ok := func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") }
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", ok)
	mux.HandleFunc("GET /livez", ok)
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		if err := d.Ready(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		ok(w, r)
	})
	mux.Handle("GET /metrics", promhttp.HandlerFor(monitor.Registry(), promhttp.HandlerOpts{}))
	return mux
}
