package gateway

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/request"
)

// A registrar is a Backend that knows the administrators' proposals.
type registrar interface {
	// Proposals returns the proposals, sorted by serial. It includes those that have taken effect
	// only if enacted is set.
	Proposals(ctx context.Context, enacted bool) ([]request.Proposal, error)

	// Managers returns, for each name, the holder of the "admin" right who manages it, or "" if there is none.
	Managers(ctx context.Context, names []string) ([]string, error)
}

// ListProposals lists the proposals that this replica knows.
func (a api) ListProposals(ctx context.Context,
	in *pbftv1.ListProposalsRequest) (*pbftv1.ListProposalsResponse, error) {
	if err := a.mayRead(ctx); err != nil {
		return nil, err
	}
	backend, ok := a.backend.(registrar)
	if !ok {
		return nil, status.Error(codes.Unimplemented, "only the replicas themselves list proposals")
	}
	a.refresh(ctx)
	return answer(ctx, func(ctx context.Context) (*pbftv1.ListProposalsResponse, error) {
		all, err := backend.Proposals(ctx, in.GetEnacted())
		out := &pbftv1.ListProposalsResponse{}
		for i := range all {
			out.Proposals = append(out.Proposals, proposalOf(&all[i]))
		}
		return out, err
	})
}

func proposalOf(p *request.Proposal) *pbftv1.AdminProposal {
	x := &pbftv1.AdminProposal{
		Id: p.ID().String(), Serial: p.Serial, Author: crypto.FormatPublicKey(p.Author[:]), Operation: p.Op,
		State: pbftv1.ProposalState(p.State), CreatedUs: p.CreatedUS, EnactedUs: p.EnactedUS,
	}
	for _, key := range p.Approvals {
		x.Approvals = append(x.Approvals, crypto.FormatPublicKey(key[:]))
	}
	return x
}

// withManagers fills in the manager of each name in a page of grants.
func (a api) withManagers(ctx context.Context, page *pbftv1.ListGrantsResponse) (*pbftv1.ListGrantsResponse, error) {
	backend, ok := a.backend.(registrar)
	if !ok || a.config().AdminQuorum <= 1 {
		return page, nil
	}
	names := make([]string, len(page.GetGrants()))
	for i, g := range page.GetGrants() {
		names[i] = g.GetName()
	}
	return answer(ctx, func(ctx context.Context) (*pbftv1.ListGrantsResponse, error) {
		managers, err := backend.Managers(ctx, names)
		for i, manager := range managers {
			page.Grants[i].Manager = manager
		}
		return page, err
	})
}
