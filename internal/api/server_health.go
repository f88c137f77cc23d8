package api

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"google.golang.org/grpc/codes"
	_ "google.golang.org/grpc/encoding/gzip" // registers gzip for requests and responses
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	reflectionv1alpha "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// watchInterval is the interval at which watch polls for changes that are not reported through Changed, such as changes
// in the connections to peers.
const watchInterval = 200 * time.Millisecond

// registerGeneric adds the health service, and both versions of the reflection service,
// which also return the comments of the proto files.
func (s *Server) registerGeneric() error {
	s.register(&healthv1.Health_ServiceDesc, healthService{HealthServer: s.health, s: s})

	resolver, err := s.describeGRPC()
	if err != nil {
		return err
	}
	o := reflection.ServerOptions{Services: s.grpc, DescriptorResolver: resolver}
	s.register(&reflectionv1.ServerReflection_ServiceDesc, reflection.NewServerV1(o))
	s.register(&reflectionv1alpha.ServerReflection_ServiceDesc, reflection.NewServer(o))

	for name := range s.grpc.GetServiceInfo() {
		s.health.SetServingStatus(name, healthv1.HealthCheckResponse_SERVING)
	}
	s.setReady(errors.New("the server is starting"))
	return nil
}

// healthService is gRPC's health service, with watches that do not keep the server from stopping.
type healthService struct {
	healthv1.HealthServer
	s *Server
}

// Watch implements healthv1.HealthServer.
func (h healthService) Watch(in *healthv1.HealthCheckRequest, out healthv1.Health_WatchServer) error {
	ctx, cancel := context.WithCancel(out.Context())
	defer cancel()
	unregister := context.AfterFunc(h.s.leaving, cancel)
	defer unregister()

	err := h.HealthServer.Watch(in, healthWatch{Health_WatchServer: out, ctx: ctx})
	if h.s.leaving.Err() == nil {
		return err
	}

	// The cancellation may have overtaken the last update. The stream ends whether or not this one arrives.
	_ = out.Send(&healthv1.HealthCheckResponse{Status: healthv1.HealthCheckResponse_NOT_SERVING})
	return status.Error(codes.Unavailable, ErrStopping.Error())
}

// A healthWatch is a stream with a context of its own.
type healthWatch struct {
	healthv1.Health_WatchServer
	ctx context.Context
}

func (w healthWatch) Context() context.Context { return w.ctx }

// setReady sets the health of the server as a whole and of the services that need a quorum, given the reason why the
// backend is not ready, or nil. The others are healthy as long as the process runs. The health service notifies its
// watchers only of changes.
func (s *Server) setReady(reason error) {
	servesReads := reason == nil || IsLowDisk(reason)
	s.setServing(servesReads, pbftv1.ReadService_ServiceDesc.ServiceName, pbftv1.FollowService_ServiceDesc.ServiceName)
	s.setServing(reason == nil,
		"", pbftv1.ClientService_ServiceDesc.ServiceName, pbftv1.CompatService_ServiceDesc.ServiceName)
}

func (s *Server) setServing(serving bool, names ...string) {
	state := healthv1.HealthCheckResponse_NOT_SERVING
	if serving {
		state = healthv1.HealthCheckResponse_SERVING
	}
	for _, name := range names {
		s.health.SetServingStatus(name, state)
	}
}

// An outage is a period in which the backend is not ready.
type outage struct {
	since  time.Time
	reason error // reason is the latest one.
}

// checkReady passes the backend's readiness on to the health service and the followers.
func (s *Server) checkReady() {
	s.setServing(!IsLowDisk(s.backend.Accepts()), DiskService)

	reason := s.backend.Ready()
	s.setReady(reason)
	if reason == nil {
		s.outage.Store(nil)
		return
	}

	current := &outage{since: time.Now(), reason: reason}
	if earlier := s.outage.Load(); earlier != nil {
		current.since = earlier.since
	}
	s.outage.Store(current)
}

// Changed reports that the backend's view or readiness may have changed. It never blocks.
func (s *Server) Changed() { s.changed.Ring() }

// watch reports changes to the owner, the health service and the followers, until the calls have been ended.
func (s *Server) watch(changed func()) {
	t := time.NewTicker(watchInterval)
	defer t.Stop()

	for {
		changed()
		s.checkReady()
		select {
		case <-t.C:
		case <-s.changed:
		case <-s.stopping.Done():
			return
		}
	}
}

// maxScrapes bounds concurrent scrapes: each one queries the replica's event loop.
const maxScrapes = 4

// newMetrics returns the handler for GET /metrics. Each server has its own registry, because several replicas may share
// a process.
func (s *Server) newMetrics() (http.Handler, error) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))

	var err error
	for _, c := range append([]prometheus.Collector{portFigures{s}}, s.o.Metrics...) {
		err = errors.Join(err, registry.Register(c))
	}

	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{
		ErrorLog: slog.NewLogLogger(s.o.Logger.Handler(), slog.LevelDebug), ErrorHandling: promhttp.ContinueOnError,
	}), err
}

// serveMetrics answers one scrape.
func (s *Server) serveMetrics(w http.ResponseWriter, r *http.Request) {
	if s.refuseOtherSites(w, r) {
		return
	}
	if err := s.gate.MayWatch(r.Context(), request.RightMetrics); err != nil {
		writeError(w, err)
		return
	}

	defer s.scrapes.Add(-1)
	if s.scrapes.Add(1) > maxScrapes {
		writeError(w, Later(codes.ResourceExhausted, time.Second,
			"this replica has reached its limit of %d concurrent scrapes; try again later", maxScrapes))
		return
	}
	s.metrics.ServeHTTP(w, r)
}

// Counts are the counters of a Server.
type Counts struct {
	Sent, Failed, Dropped uint64 // These count the webhooks.
	CrossSite             uint64 // CrossSite counts the requests that were refused because another site's page sent them.
}

// Counts returns the server's counters.
func (s *Server) Counts() Counts {
	sent, failed, dropped := s.poster.counts()
	return Counts{Sent: sent, Failed: failed, Dropped: dropped, CrossSite: s.crossSite.Load()}
}

// BodyBytes returns the size of the requests that are being handled.
func (s *Server) BodyBytes() int64 { return s.bodies.Load() + s.lobby.size() }

// portFigures collects the metrics of the port.
type portFigures struct{ s *Server }

func (p portFigures) Describe(to chan<- *prometheus.Desc) { prometheus.DescribeByCollect(p, to) }

func (p portFigures) Collect(to chan<- prometheus.Metric) {
	put := func(kind prometheus.ValueType, name, help string, v float64, labels prometheus.Labels) {
		to <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, labels), kind, v)
	}

	const posts = "Replies POSTed to reply URLs, by outcome: sent, failed, or dropped from a full queue."
	counts := p.s.Counts()
	for outcome, n := range map[string]uint64{"sent": counts.Sent, "failed": counts.Failed, "dropped": counts.Dropped} {
		put(prometheus.CounterValue, "pbft_reply_posts_total", posts, float64(n), prometheus.Labels{"outcome": outcome})
	}

	put(prometheus.GaugeValue, "pbft_request_body_bytes", "Bytes of request bodies being handled.",
		float64(p.s.BodyBytes()), nil)
	put(prometheus.CounterValue, "pbft_cross_site_refused_total",
		"HTTP requests refused because another site's page sent them.", float64(counts.CrossSite), nil)
}
