package pbftclient

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// CheckOrdering implements privateapi.Client. A replica is ready only while it knows of a quorum that votes and makes
// progress, so the word of one correct replica is enough. It may not have noticed yet that its peers hang, which is
// why a quorum must answer too.
//
// The question is whether they are ready for reads. Their readiness for writes also depends on their disks, and low
// disks must not make a load balancer cut off the reads.
func (p privateClient) CheckOrdering(ctx context.Context) error {
	view, err := p.c.votersView()
	if err != nil {
		return reasonOf(err)
	}

	voters := view.Voters()
	var answered, ready quorum.Set
	for a := range clusterview.Poll(ctx, view, healthOf(pbftv1.ReadService_ServiceDesc.ServiceName)) {
		if a.Err == nil {
			answered = answered.With(a.Replica)
		}
		if a.Value.GetStatus() == healthv1.HealthCheckResponse_SERVING {
			ready = ready.With(a.Replica)
		}
		if voters.Decide(answered) && voters.Vouch(ready) {
			return nil
		}
	}

	return fmt.Errorf(`the cluster cannot order requests: %d of %d replicas answer and %d are ready, but a quorum is %d; `+
		`"pbft status" shows why`, answered.Len(), voters.Len(), ready.Len(), voters.Quorum())
}

// Refuses implements privateapi.Client.
func (p privateClient) Refuses(ctx context.Context, service string) bool {
	view, err := p.c.votersView()
	if err != nil {
		return false
	}

	voters := view.Voters()
	var refusing, others quorum.Set
	for a := range clusterview.Poll(ctx, view, healthOf(service)) {
		if a.Value.GetStatus() == healthv1.HealthCheckResponse_NOT_SERVING {
			refusing = refusing.With(a.Replica)
		} else {
			others = others.With(a.Replica)
		}

		switch {
		case !voters.Decide(^refusing):
			return true
		case voters.Decide(others): // The rest are too few to matter, and one may hang.
			return false
		}
	}
	return false
}

// healthOf returns the query for the health of one of a replica's services.
func healthOf(service string) clusterview.Query[*healthv1.HealthCheckResponse] {
	return func(ctx context.Context, g grpc.ClientConnInterface) (*healthv1.HealthCheckResponse, error) {
		return healthv1.NewHealthClient(g).Check(ctx, &healthv1.HealthCheckRequest{Service: service})
	}
}
