package gateway

import (
	"context"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// GetTrace returns parts of the replica's trace.
func (a api) GetTrace(ctx context.Context, in *pbftv1.GetTraceRequest) (*pbftv1.GetTraceResponse, error) {
	if err := a.mayRead(ctx); err != nil {
		return nil, err
	}
	return answer(ctx, func(ctx context.Context) (*pbftv1.GetTraceResponse, error) { return a.backend.Trace(ctx, in) })
}
