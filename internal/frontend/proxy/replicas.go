package proxy

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/client/clusterview"
)

// This file makes the calls to replicas for which the client library has no method.

// AgreedLog returns the log entries on which f+1 replicas agree.
func AgreedLog(ctx context.Context, v *clusterview.View, from uint64, limit int) (*pbftv1.ListLogResponse, error) {
	if err := v.Confirm(ctx); err != nil {
		return nil, err
	}

	var denied atomic.Int32
	out, err := clusterview.AskAgreed(ctx, v,
		func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.ListLogResponse, error) {
			log, err := pbftv1.NewAdminServiceClient(g).ListLog(ctx, &pbftv1.ListLogRequest{From: from, Limit: uint32(limit)})
			if clusterview.Denied(err) {
				denied.Add(1)
			}
			for _, e := range log.GetEntries() {
				e.View = 0 // The view may differ between correct replicas.
			}
			return log, err
		})
	if err != nil && int(denied.Load()) >= v.Voters().Witnesses() {
		return nil, status.Errorf(denialCode(err), "the cluster refuses this proxy's key: %v", err)
	}
	return out, err
}

// RequestViewChange asks all replicas for a view change. As when a replica is asked directly, there is no guarantee
// that one will happen.
func RequestViewChange(ctx context.Context, v *clusterview.View) {
	clusterview.AskAll(ctx, v,
		func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.RequestViewChangeResponse, error) {
			return pbftv1.NewCompatServiceClient(g).RequestViewChange(ctx, &pbftv1.RequestViewChangeRequest{
				Action: "view change",
			})
		})
}
