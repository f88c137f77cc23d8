package gateway

import (
	"context"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/tenancy"
)

// ListSpaces returns the spaces as this replica knows them. A refused writer is advised to list them, so a caller that
// may submit but not read gets those that it may write.
func (a api) ListSpaces(ctx context.Context, in *pbftv1.ListSpacesRequest) (*pbftv1.ListSpacesResponse, error) {
	if err := a.may(ctx, request.RightRead|request.RightSubmit); err != nil {
		return nil, err
	}

	a.refresh(ctx)

	// Counting the keys outside a prefix is expensive, and reveals which keys exist, so it needs the admin right.
	firstPrefix := in.GetFirstPrefix()
	if a.caller(ctx).rights&request.RightAdmin == 0 {
		firstPrefix = ""
	}

	return answer(ctx, func(ctx context.Context) (*pbftv1.ListSpacesResponse, error) {
		all, err := a.backend.Spaces(ctx, firstPrefix)
		if err != nil || a.mayNow(ctx, request.RightRead) == nil {
			return all, err
		}

		name := a.caller(ctx).name
		own := &pbftv1.ListSpacesResponse{}
		for _, space := range all.GetSpaces() {
			listed := tenancy.SpaceOf(&request.Space{Writers: space.GetWriters()}, a.config().RulesVersion)
			if listed.Lists(name) {
				own.Spaces = append(own.Spaces, space)
			}
		}
		return own, nil
	})
}

func (adapter) Spaces(context.Context, string) (*pbftv1.ListSpacesResponse, error) {
	return nil, errNoReplica
}
