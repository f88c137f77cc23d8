package pbftclient

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/pbft-go/pbft/internal/client/clusterview"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// CheckOrdering implements private.Client. A replica is ready only while it knows of a quorum that votes and makes
// progress, so the word of one correct replica is enough. It may not have noticed yet that its peers hang, which is
// why a quorum must answer too.
func (p privateClient) CheckOrdering(ctx context.Context) error {
	view, err := p.c.votersView()
	if err != nil {
		return reasonOf(err)
	}
	ask := func(ctx context.Context, g grpc.ClientConnInterface) (*healthv1.HealthCheckResponse, error) {
		return healthv1.NewHealthClient(g).Check(ctx, &healthv1.HealthCheckRequest{})
	}

	voters := view.Voters()
	var answered, ready quorum.Set
	for a := range clusterview.Poll(ctx, view, ask) {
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
