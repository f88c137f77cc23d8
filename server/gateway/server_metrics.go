package gateway

import (
	"log/slog"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"google.golang.org/grpc/codes"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// maxScrapes bounds concurrent scrapes: each one queries the replica's event loop.
const maxScrapes = 4

// newMetrics returns the handler for GET /metrics. It serves the metrics of the port, the Go runtime and the process,
// and those of the replica unless ofReplica is nil. Each server has its own registry, because several replicas may
// share a process.
func (s *Server) newMetrics(ofReplica prometheus.Collector) (http.Handler, error) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	err := registry.Register(portFigures{s})
	if err == nil && ofReplica != nil {
		err = registry.Register(ofReplica)
	}

	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{
		ErrorLog: slog.NewLogLogger(s.log.Handler(), slog.LevelDebug), ErrorHandling: promhttp.ContinueOnError,
	}), err
}

// serveMetrics answers one scrape.
func (s *Server) serveMetrics(w http.ResponseWriter, r *http.Request) {
	if s.refuseOtherSites(w, r) {
		return
	}
	if err := s.mayWatch(r.Context(), request.RightMetrics); err != nil {
		writeError(w, err)
		return
	}

	defer s.scrapes.Add(-1)
	if s.scrapes.Add(1) > maxScrapes {
		writeError(w, later(codes.ResourceExhausted, time.Second,
			"this replica has reached its limit of %d concurrent scrapes; try again later", maxScrapes))
		return
	}
	s.metrics.ServeHTTP(w, r)
}

// portFigures collects the metrics of the public port.
type portFigures struct{ s *Server }

func (p portFigures) Describe(to chan<- *prometheus.Desc) { prometheus.DescribeByCollect(p, to) }

func (p portFigures) Collect(to chan<- prometheus.Metric) {
	put := func(kind prometheus.ValueType, name, help string, v float64, labels prometheus.Labels) {
		to <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, labels), kind, v)
	}
	gauge := func(name, help string, v int) { put(prometheus.GaugeValue, name, help, float64(v), nil) }
	outcome := func(name, help, outcome string, v uint64) {
		put(prometheus.CounterValue, name, help, float64(v), prometheus.Labels{"outcome": outcome})
	}

	s := p.s
	const posts = "Replies POSTed to reply URLs, by outcome: sent, failed, or dropped from a full queue."
	sent, failed, dropped := s.poster.counts()
	outcome("pbft_reply_posts_total", posts, "sent", sent)
	outcome("pbft_reply_posts_total", posts, "failed", failed)
	outcome("pbft_reply_posts_total", posts, "dropped", dropped)

	const handshakes = "TLS handshakes on the public port, by outcome."
	outcome("pbft_client_handshakes_total", handshakes, "done", s.tls.done.Load())
	outcome("pbft_client_handshakes_total", handshakes, "failed", s.tls.failed.Load())

	streams, open := s.sessions.size()
	gauge("pbft_sessions", "Open client sessions.", open)
	gauge("pbft_client_streams", "Open client streams.", streams)
	gauge("pbft_waiting_callers", "Unary and JSON callers waiting for f+1 equal replies.", s.Waiting())
	gauge("pbft_request_body_bytes", "Bytes of request bodies being handled.", int(s.bodies.Load()+s.lobby.size()))
	put(prometheus.CounterValue, "pbft_cross_site_refused_total",
		"HTTP requests refused because another site's page sent them.",
		float64(s.crossSite.Load()), nil)
}

// Waiting returns the number of callers that are waiting for an outcome.
func (s *Server) Waiting() int { return s.collector.waiting() }

// Counters returns the gateway's counters for GetStatus, sorted by name.
func (s *Server) Counters() []*pbftv1.Counter {
	sent, failed, dropped := s.poster.counts()
	streams, open := s.sessions.size()
	return []*pbftv1.Counter{
		{Name: "gateway_cross_site_refused", Value: s.crossSite.Load()},
		{Name: "gateway_replies_dropped", Value: dropped},
		{Name: "gateway_replies_failed", Value: failed},
		{Name: "gateway_replies_sent", Value: sent},
		{Name: "gateway_sessions", Value: uint64(open)},
		{Name: "gateway_streams", Value: uint64(streams)},
		{Name: "gateway_waiting_callers", Value: uint64(s.collector.waiting())},
	}
}
