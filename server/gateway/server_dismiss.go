package gateway

import (
	"context"
	"strings"

	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
)

// This file applies an ingress.Dismisser to the calls of a proxy. Feeds watch for the rounds themselves, and all
// other streams end with their connections.

// untilDismissed refuses a call if the proxy is cut off from the cluster. Otherwise it returns a context that expires
// if that happens. method is the call's gRPC method, if it has one.
func (s *Server) untilDismissed(ctx context.Context, method string) (_ context.Context, release func(), _ error) {
	d := s.role.dismisser()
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
