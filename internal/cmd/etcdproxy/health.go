package etcdproxy

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"google.golang.org/grpc/status"
)

// healthTimeout is how long a health check waits for the cluster.
const healthTimeout = 5 * time.Second

// handleHealth adds etcd's health paths to mux.
func (p *proxy) handleHealth(mux *http.ServeMux) {
	mux.HandleFunc("GET /health", p.serveHealth)
	for path, checks := range map[string][]string{
		"GET /livez":  {"serializable_read"},
		"GET /readyz": {"data_corruption", "serializable_read", "linearizable_read", "non_learner"},
	} {
		mux.Handle(path, p.serveChecks(checks...))
		for _, name := range checks {
			mux.Handle(path+"/"+name, p.serveChecks(name))
		}
	}
}

// checkHealth returns nil if the cluster answers a read. Checks that are not linearizable concern only one member of
// etcd, and get it restarted if they fail. Restarting a proxy does not help a cluster, so they always pass.
func (p *proxy) checkHealth(ctx context.Context, linearizable bool) error {
	if !linearizable {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	_, err := p.store.status(ctx)
	return err
}

func (p *proxy) serveHealth(w http.ResponseWriter, r *http.Request) {
	code, health := http.StatusOK, map[string]string{"health": "true", "reason": ""}
	if err := p.checkHealth(r.Context(), r.URL.Query().Get("serializable") != "true"); err != nil {
		code, health["health"], health["reason"] = http.StatusServiceUnavailable, "false", status.Convert(err).Message()
	}
	writeJSON(w, code, health)
}

func (p *proxy) serveChecks(names ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		report, query := "", r.URL.Query()
		for _, name := range names {
			if slices.Contains(query["exclude"], name) {
				continue
			}
			if err := p.checkHealth(r.Context(), name == "linearizable_read"); err != nil {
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
