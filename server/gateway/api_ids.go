package gateway

import (
	"context"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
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

// reportAllowance tells a gRPC caller of GetClientInfo whether it may submit under a client id, and if so, how many
// more ids it may begin to use.
func (a api) reportAllowance(ctx context.Context, client string) {
	if a.auth == nil || a.json {
		return
	}

	trailer := metadata.Pairs(request.ReadOnlyTrailer, "true")
	if _, err := a.auth.Speaks(callerOf(ctx), client); err == nil {
		trailer = metadata.Pairs(request.SpareIDsTrailer, strconv.Itoa(a.auth.SpareIDs(client)))
	}
	_ = grpc.SetTrailer(ctx, trailer) // Without it, the caller finds out by submitting.
}
