package gateway

import (
	"context"
	"net/netip"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
)

// ListEvidence returns the exhibits that this replica has kept.
func (a handlers) ListEvidence(
	ctx context.Context, _ *pbftv1.ListEvidenceRequest,
) (*pbftv1.ListEvidenceResponse, error) {
	if err := a.mayRead(ctx); err != nil {
		return nil, err
	}
	all, err := a.backend.Exhibits()
	return &pbftv1.ListEvidenceResponse{Exhibits: all}, err
}

// SubmitEvidence keeps an exhibit. Any client may call it, because the signatures speak for themselves.
func (a handlers) SubmitEvidence(
	_ context.Context, in *pbftv1.SubmitEvidenceRequest,
) (*pbftv1.SubmitEvidenceResponse, error) {
	return &pbftv1.SubmitEvidenceResponse{}, a.backend.KeepExhibit(in.GetExhibit())
}

// Accuse makes the replica accuse the primary, or withdraws that order. Only the replica's operator may call it. Every
// replica accepts an administrator's key, so its holder alone could otherwise depose any primary.
func (a handlers) Accuse(ctx context.Context, in *pbftv1.AccuseRequest) (*pbftv1.AccuseResponse, error) {
	switch {
	case a.auth != nil && !a.caller(ctx).operator:
		return nil, status.Error(codes.PermissionDenied, "only this replica's own key can make it accuse the primary")
	case a.auth == nil && !isFromThisHost(ctx):
		return nil, status.Error(codes.PermissionDenied,
			"clients have no keys in this cluster, so only a caller on this replica's host can make it accuse the primary")
	}

	ctx, cancel := api.WithWait(ctx)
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
