package gateway

import (
	"time"

	_ "google.golang.org/grpc/encoding/gzip" // registers gzip for requests and responses
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	reflectionv1alpha "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/wire/descriptor"
)

// watchInterval is the interval at which watch polls for changes that are not reported through Changed, such as changes
// in the connections to peers.
const watchInterval = 200 * time.Millisecond

// registerGeneric adds the health service, and both versions of the reflection service,
// which also return the comments of the proto files.
func (s *Server) registerGeneric() error {
	healthv1.RegisterHealthServer(s.grpc, s.health)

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
	s.setReady(false)
	return nil
}

// setReady sets the health of the server as a whole and of the services that order
// requests. The other services are healthy as long as the process runs. The health service
// notifies its watchers only of changes.
func (s *Server) setReady(ready bool) {
	state := healthv1.HealthCheckResponse_NOT_SERVING
	if ready {
		state = healthv1.HealthCheckResponse_SERVING
	}

	for _, name := range []string{"", pbftv1.ClientService_ServiceDesc.ServiceName,
		pbftv1.CompatService_ServiceDesc.ServiceName} {
		s.health.SetServingStatus(name, state)
	}
}

// Changed reports that the replica's view or readiness may have changed. It never
// blocks.
func (s *Server) Changed() { s.changed.Ring() }

// watch reports changes to the streams and to the health service until the server
// stops.
func (s *Server) watch() {
	t := time.NewTicker(watchInterval)
	defer t.Stop()

	last := s.backend.Info()
	for {
		s.setReady(s.backend.Ready() == nil)
		select {
		case <-t.C:
		case <-s.changed:
		case <-s.stopping:
			return
		}

		s.RightsChanged()

		info := s.backend.Info()
		streams, _ := s.sessions.size()
		info.ManyClients = streams >= manyClients
		if info != last {
			last = info
			s.sessions.announce(&info)
		}
	}
}
