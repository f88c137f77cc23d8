package etcdproxy

import (
	"net/http"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"google.golang.org/grpc"
)

// serveMetrics serves those of etcd's metrics that have a meaning here. It does not wait for the cluster.
func (p *proxy) serveMetrics(w http.ResponseWriter, r *http.Request) {
	all := prometheus.NewRegistry()
	all.MustRegister(p.calls, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	gauge := func(name, help string, value int64) {
		promauto.With(all).NewGauge(prometheus.GaugeOpts{Name: name, Help: help}).Set(float64(value))
	}
	leader := map[bool]int64{false: 1, true: 0}[p.quorum.lost.Load()]
	gauge("etcd_server_has_leader", "Whether the cluster answers.", leader)
	gauge("etcd_server_is_leader", "Whether the cluster answers.", leader)
	gauge("etcd_debugging_mvcc_watcher_total", "The number of watches.", p.feed.watches.Load())
	gauge("etcd_debugging_mvcc_watch_stream_total", "The number of watch streams.", p.feed.streams.Load())
	s := p.store.probed.Load()
	gauge("etcd_mvcc_db_total_size_in_bytes", "The size of the store.", s.Used)
	gauge("etcd_mvcc_db_total_size_in_use_in_bytes", "The size of the store.", s.Used)
	gauge("etcd_server_quota_backend_bytes", "The limit on the size of the store.", s.Limit)
	gauge("etcd_debugging_mvcc_current_revision", "The store's revision.", max(s.Revision, p.revision.Load()))
	gauge("etcd_debugging_mvcc_compact_revision", "The revision of the last compaction.", s.Compacted)
	promauto.With(all).NewGaugeVec(prometheus.GaugeOpts{Name: "etcd_server_version", Help: "The version of etcd's API."},
		[]string{"server_version"}).WithLabelValues(version).Set(1)
	outvoted := prometheus.CounterOpts{Name: "pbft_peer_dissent_total", Help: "How often a replica has been outvoted."}
	dissent := promauto.With(all).NewCounterVec(outvoted, []string{"peer", "kind"})
	for _, d := range p.o.Client.Dissent() {
		dissent.WithLabelValues(strconv.Itoa(d.Replica), d.Kind).Add(float64(d.Count))
	}
	promhttp.HandlerFor(all, promhttp.HandlerOpts{}).ServeHTTP(w, r)
}

// countStream returns the handler of m with metrics. An interceptor on the server would also see unknown methods, and
// keep a series for each name.
func (p *proxy) countStream(service string, m grpc.StreamDesc) grpc.StreamHandler {
	count, info := p.calls.StreamServerInterceptor(), &grpc.StreamServerInfo{
		FullMethod: "/" + service + "/" + m.StreamName, IsClientStream: m.ClientStreams, IsServerStream: m.ServerStreams,
	}
	return func(srv any, stream grpc.ServerStream) error { return count(srv, stream, info, m.Handler) }
}
