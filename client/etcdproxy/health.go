package etcdproxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// healthTimeout is the least time for which a health check waits for the cluster.
const healthTimeout = 5 * time.Second

// newProbeMux returns the paths that describe the proxy, and reveal no keys or values.
func (p *proxy) newProbeMux() *http.ServeMux {
	mux := http.NewServeMux()
	mux.HandleFunc("/metrics", p.serveMetrics)
	mux.HandleFunc("GET /version", func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusOK, map[string]string{"etcdserver": version, "etcdcluster": version, "storage": version})
	})
	mux.HandleFunc("GET /health", p.serveHealth)

	checksOf := map[string][]string{
		"GET /livez": {"serializable_read"},
		// The linearizable read comes first, because it fails at once during an outage.
		"GET /readyz": {"data_corruption", "linearizable_read", "serializable_read", "non_learner"},
	}
	for path, checks := range checksOf {
		mux.Handle(path, p.serveChecks(checks...))
		for _, name := range checks {
			mux.Handle(path+"/"+name, p.serveChecks(name))
		}
	}
	return mux
}

// isProbe reports whether a request is a health check.
func isProbe(r *http.Request) bool {
	first, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	return reads && (first == "health" || first == "livez" || first == "readyz")
}

// checkHealth returns the store's status if the cluster answers a read of the given kind.
func (p *proxy) checkHealth(ctx context.Context, serializable bool) (*op.Result, error) {
	if err := p.problem(); err != nil && !serializable {
		return nil, err
	}

	// A load balancer must not have to wait for the timeout.
	ctx, release := p.store.untilDismissed(ctx)
	defer release()

	// A serializable read first waits view_change_timeout for a quorum.
	timeout := max(healthTimeout, 2*p.o.Config.ViewChangeTimeout)
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, rpctypes.ErrGRPCTimeout)
	defer cancel()
	return p.store.status(p.store.staleIf(ctx, serializable))
}

// serveHealth gives the same reasons as etcd.
func (p *proxy) serveHealth(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	store, err := p.checkHealth(r.Context(), query.Get("serializable") == "true")

	code := http.StatusServiceUnavailable
	var reason string
	switch {
	case errors.Is(err, rpctypes.ErrGRPCNoLeader):
		reason = "RAFT NO LEADER"
	case err != nil:
		reason = "RANGE ERROR:" + status.Convert(err).Message()
	case store.Full && !slices.Contains(query["exclude"], "NOSPACE"):
		reason = "ALARM NOSPACE"
	default:
		code = http.StatusOK
	}
	writeJSON(w, code, map[string]string{"health": fmt.Sprint(code == http.StatusOK), "reason": reason})
}

// serveChecks serves /livez and /readyz. As in etcd, a full store stays ready, because a load balancer would otherwise
// cut off the deletions that make room.
func (p *proxy) serveChecks(names ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		report := ""
		query := r.URL.Query()
		for _, name := range names {
			if slices.Contains(query["exclude"], name) {
				continue
			}

			if err := p.runCheck(r, name); err != nil {
				http.Error(w, report+"[-]"+name+" failed: "+status.Convert(err).Message(), http.StatusServiceUnavailable)
				return
			}
			if query.Has("verbose") {
				report += "[+]" + name + " ok\n"
			}
		}

		fmt.Fprintln(w, report+"ok")
	}
}

// runCheck runs one of etcd's named checks. Only the reads apply to a proxy, so the others always pass.
func (p *proxy) runCheck(r *http.Request, name string) error {
	// If /livez failed, the proxy would be restarted, which does not help the cluster.
	if r.URL.Path == "/livez" || !strings.HasSuffix(name, "_read") {
		return nil
	}

	_, err := p.checkHealth(r.Context(), name == "serializable_read")
	return err
}
