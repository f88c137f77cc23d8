package gateway

import (
	"context"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// maxListedIDs is the maximum number of client ids in one response.
const maxListedIDs = 1024

// listIDs adds a page of client ids to out, if the request asks for one and the backend can provide it.
func (a api) listIDs(ctx context.Context, in *pbftv1.GetClientInfoRequest, out *pbftv1.GetClientInfoResponse) error {
	if !a.hasReplica || !in.GetListIds() {
		return nil
	}

	a.refresh(ctx)
	ids, version, err := a.backend.IDsFrom(ctx, in.GetClient(), maxListedIDs+1)
	if err != nil {
		return errUnavailable(ctx, err)
	}

	// The extra id shows that there is another page, and where it begins.
	if len(ids) > maxListedIDs {
		out.MoreIdsFrom = ids[maxListedIDs]
		ids = ids[:maxListedIDs]
	}
	out.Ids = ids
	out.RulesVersion = &version
	return nil
}
