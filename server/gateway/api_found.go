package gateway

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// Found passes on an order to found the cluster. If there are administrators, only they may give it, so that operators
// who rebuild their hosts cannot begin a second history by themselves.
func (a api) Found(ctx context.Context, in *pbftv1.FoundRequest) (*pbftv1.FoundResponse, error) {
	key := callerOf(ctx)
	switch {
	case !a.hasReplica:
		return nil, errNoReplica
	case a.auth != nil && !a.caller(ctx).listed():
		return nil, status.Error(codes.PermissionDenied, "only a key that is listed under admins can found the cluster")
	case a.auth == nil && (key == nil || !a.tls.isOwnKey(key)):
		return nil, status.Error(codes.PermissionDenied,
			"the cluster has no administrators, so only this replica's own key can order it to found the cluster")
	}

	ctx, cancel := withWait(ctx)
	defer cancel()
	return a.backend.Found(ctx, in, key)
}
