package etcdproxy

import (
	"cmp"
	"context"
	"net/http"
	"regexp"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/etcd/users"
)

// serveMetrics serves those of etcd's metrics that have a meaning here. It does not wait for the cluster.
func (p *proxy) serveMetrics(w http.ResponseWriter, r *http.Request) {
	all := p.monitor.Registry()
	all.MustRegister(p.calls, p.requests)
	gauge := func(name, help string, value int64) {
		promauto.With(all).NewGauge(prometheus.GaugeOpts{Name: name, Help: help}).Set(float64(value))
	}

	leader := int64(0)
	if p.store.quorum.problem() == nil {
		leader = 1
	}
	gauge("etcd_server_has_leader", "Whether the cluster answers.", leader)
	gauge("etcd_server_is_leader", "Whether the cluster answers.", leader)
	gauge("etcd_debugging_mvcc_watcher_total", "The number of watches.", p.feed.watches.Load())
	gauge("etcd_debugging_mvcc_watch_stream_total", "The number of watch streams.", p.feed.streams.Load())

	s := cmp.Or(p.store.probed.Load(), new(op.Result))
	gauge("etcd_mvcc_db_total_size_in_bytes", "The size of the store.", s.Used)
	gauge("etcd_mvcc_db_total_size_in_use_in_bytes", "The size of the store.", s.Used)
	gauge("etcd_server_quota_backend_bytes", "The limit on the size of the store.", s.Limit)
	gauge("etcd_debugging_mvcc_current_revision", "The store's revision.", max(s.Revision, p.store.reported.Load()))
	gauge("etcd_debugging_mvcc_compact_revision", "The revision of the last compaction.", s.Compacted)

	var logins users.Health
	if p.o.Users != nil {
		logins = p.o.Users.Health()
	}
	all.MustRegister(logins)

	versionOpts := prometheus.GaugeOpts{Name: "etcd_server_version", Help: "The version of etcd's API."}
	versions := promauto.With(all).NewGaugeVec(versionOpts, []string{"server_version"})
	versions.WithLabelValues(version).Set(1)

	promhttp.HandlerFor(all, promhttp.HandlerOpts{}).ServeHTTP(w, r)
}

// countStream adds metrics to a handler of m. An interceptor on the server would also see unknown methods, and
// keep a series for each name.
func (p *proxy) countStream(service string, m grpc.StreamDesc, handle grpc.StreamHandler) grpc.StreamHandler {
	count := p.calls.StreamServerInterceptor()
	info := &grpc.StreamServerInfo{
		FullMethod: "/" + service + "/" + m.StreamName, IsClientStream: m.ClientStreams, IsServerStream: m.ServerStreams,
	}
	return func(srv any, stream grpc.ServerStream) error { return count(srv, stream, info, handle) }
}

// apiVersion matches the versions that get a series of their own. Callers choose them, so there must be only a few.
var apiVersion = regexp.MustCompile(`^3\.\d\d?$`)

func newRequestCounter() *prometheus.CounterVec {
	o := prometheus.CounterOpts{Name: "etcd_server_client_requests_total", Help: "The calls, by the client's version."}
	return prometheus.NewCounterVec(o, []string{"type", "client_api_version"})
}

func (p *proxy) countRequest(ctx context.Context, kind string) {
	label := "unknown"
	given := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataClientAPIVersionKey)
	if len(given) > 0 && apiVersion.MatchString(given[0]) {
		label = given[0]
	}
	p.requests.WithLabelValues(kind, label).Inc()
}
