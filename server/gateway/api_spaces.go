package gateway

import (
	"context"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// ListSpaces returns the spaces as this replica knows them.
func (a api) ListSpaces(ctx context.Context, in *pbftv1.ListSpacesRequest) (*pbftv1.ListSpacesResponse, error) {
	if err := a.mayRead(ctx); err != nil {
		return nil, err
	}

	a.refresh(ctx)

	// Counting the keys outside a prefix is expensive, and reveals which keys exist, so it needs the admin right.
	firstPrefix := in.GetFirstPrefix()
	if a.caller(ctx).rights&request.RightAdmin == 0 {
		firstPrefix = ""
	}

	return answer(ctx, func(ctx context.Context) (*pbftv1.ListSpacesResponse, error) {
		return a.backend.Spaces(ctx, firstPrefix)
	})
}

func (adapter) Spaces(context.Context, string) (*pbftv1.ListSpacesResponse, error) {
	return nil, errNoReplica
}
