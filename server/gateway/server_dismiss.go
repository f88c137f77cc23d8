package gateway

import (
	"context"
	"strings"

	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/pbft-go/pbft/internal/base/dismiss"
)

// This file applies package dismiss to the calls of a proxy. Feeds watch for the rounds themselves, and all other
// streams end with their connections.

// dismisser returns nil at a replica, whose clients choose among the replicas themselves.
func (s *Server) dismisser() *dismiss.Dismisser {
	if s.standIn == nil {
		return nil
	}
	return s.standIn.Dismisser()
}

// untilDismissed refuses a call if the proxy is cut off from the cluster. Otherwise it returns a context that expires
// if that happens. method is the call's gRPC method, if it has one.
func (s *Server) untilDismissed(ctx context.Context, method string) (_ context.Context, release func(), _ error) {
	d := s.dismisser()
	if d == nil || strings.HasPrefix(method, "/"+healthv1.Health_ServiceDesc.ServiceName) {
		return ctx, func() {}, nil
	}

	// The context comes first, so that a call cannot slip in between the check and a round.
	ctx, release = d.Expire(ctx)
	if reason := d.CutOff(); reason != nil {
		release()
		return nil, nil, errNotReady(reason)
	}
	return ctx, release, nil
}
