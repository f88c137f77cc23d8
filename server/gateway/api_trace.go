package gateway

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// A tracer is a Backend that records when it sends and receives messages.
type tracer interface {
	Trace(ctx context.Context, in *pbftv1.GetTraceRequest) (*pbftv1.GetTraceResponse, error)
}

// traceService implements pbftv1.TraceServiceServer.
type traceService struct {
	pbftv1.UnimplementedTraceServiceServer
	s *Server
}

// GetTrace returns parts of the replica's trace.
func (t traceService) GetTrace(ctx context.Context, in *pbftv1.GetTraceRequest) (*pbftv1.GetTraceResponse, error) {
	if err := t.s.mayRead(ctx); err != nil {
		return nil, err
	}
	backend, ok := t.s.backend.(tracer)
	if !ok {
		return nil, status.Error(codes.Unimplemented, "only the replicas themselves keep a trace")
	}
	return answer(ctx, func(ctx context.Context) (*pbftv1.GetTraceResponse, error) { return backend.Trace(ctx, in) })
}
