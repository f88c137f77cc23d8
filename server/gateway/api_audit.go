package gateway

import (
	"context"
	"maps"
	"slices"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// ListActs returns a page of this replica's audit trail.
func (a api) ListActs(ctx context.Context, in *pbftv1.ListActsRequest) (*pbftv1.ListActsResponse, error) {
	if err := a.mayRead(ctx); err != nil {
		return nil, err
	}

	a.refresh(ctx)
	return answer(ctx, func(ctx context.Context) (*pbftv1.ListActsResponse, error) {
		page, total, err := a.backend.Acts(ctx, in.GetAfter())
		out := &pbftv1.ListActsResponse{Total: total}
		for i := range page {
			out.Acts = append(out.Acts, actOf(&page[i]))
		}
		return out, err
	})
}

func actOf(a *request.Act) *pbftv1.Act {
	out := &pbftv1.Act{
		Serial: a.Serial, Kind: a.Kind, Batch: a.Batch, TimeUs: a.TimeUS,
		By: a.By, Holder: a.Holder, Approvals: a.Approvals, Proposal: a.Proposal, Client: a.Client,
		Reason: a.Reason,
	}

	// Clients compare the replicas' answers, so the order must not depend on the map.
	owners := rules.ParseOwners(a.Organisations)
	for _, member := range slices.Sorted(maps.Keys(owners)) {
		out.Organisations = append(out.Organisations, &pbftv1.ActOwner{Member: member, Organisation: owners[member]})
	}

	for _, d := range a.Changes {
		out.Changes = append(out.Changes, &pbftv1.ActChange{Name: d.Name, Before: d.Before, After: d.After})
	}
	return out
}

func (adapter) Acts(context.Context, uint64) ([]request.Act, uint64, error) {
	return nil, 0, errNoReplica
}
