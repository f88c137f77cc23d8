package gateway

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	_ "google.golang.org/grpc/encoding/gzip" // registers gzip for requests and responses
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	reflectionv1alpha "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/server/internal/descriptor"
)

// watchInterval is the interval at which watch polls for changes that are not reported through Changed, such as changes
// in the connections to peers.
const watchInterval = 200 * time.Millisecond

// registerGeneric adds the health service, and both versions of the reflection service,
// which also return the comments of the proto files.
func (s *Server) registerGeneric() error {
	healthv1.RegisterHealthServer(s.grpc, healthService{HealthServer: s.health, s: s})

	resolver, err := descriptor.Resolver()
	if err != nil {
		return err
	}
	o := reflection.ServerOptions{Services: s.grpc, DescriptorResolver: resolver}
	reflectionv1.RegisterServerReflectionServer(s.grpc, reflection.NewServerV1(o))
	reflectionv1alpha.RegisterServerReflectionServer(s.grpc, reflection.NewServer(o))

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
	return status.Error(codes.Unavailable, errStopping.Error())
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

// Changed reports that the replica's view or readiness may have changed. It never
// blocks.
func (s *Server) Changed() { s.changed.Ring() }

// watch reports changes to the streams and to the health service until the server
// stops.
func (s *Server) watch() {
	t := time.NewTicker(watchInterval)
	defer t.Stop()

	s.sessions.announce(s.backend.Info())
	for {
		s.checkReady()
		select {
		case <-t.C:
		case <-s.changed:
		case <-s.stopping:
			return
		}

		s.RightsChanged()
		s.sessions.announce(s.backend.Info())
	}
}
