package gateway

import (
	"context"
	"net/netip"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// Accuse makes the replica accuse the primary, or withdraws that order. Only the replica's operator may call it. Every
// replica accepts an administrator's key, so its holder alone could otherwise depose any primary.
func (a api) Accuse(ctx context.Context, in *pbftv1.AccuseRequest) (*pbftv1.AccuseResponse, error) {
	switch {
	case !a.hasReplica:
		return nil, errNoReplica
	case a.auth != nil && !a.caller(ctx).operator:
		return nil, status.Error(codes.PermissionDenied, "only this replica's own key can make it accuse the primary")
	case a.auth == nil && !isFromThisHost(ctx):
		return nil, status.Error(codes.PermissionDenied,
			"clients have no keys in this cluster, so only a caller on this replica's host can make it accuse the primary")
	}

	ctx, cancel := withWait(ctx)
	defer cancel()
	return a.backend.Accuse(ctx, in)
}

// isFromThisHost reports whether a gRPC call comes from a loopback address, or from the address that it was sent to.
func isFromThisHost(ctx context.Context) bool {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return false
	}

	from, err := netip.ParseAddrPort(p.Addr.String())
	to, _ := netip.ParseAddrPort(p.LocalAddr.String()) // An invalid address matches no caller.
	return err == nil && (from.Addr().IsLoopback() || from.Addr() == to.Addr())
}
