package gateway

import (
	"context"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// ListProposals lists the proposals that this replica knows.
func (a api) ListProposals(ctx context.Context,
	in *pbftv1.ListProposalsRequest) (*pbftv1.ListProposalsResponse, error) {
	if err := a.mayRead(ctx); err != nil {
		return nil, err
	}

	a.refresh(ctx)
	return answer(ctx, func(ctx context.Context) (*pbftv1.ListProposalsResponse, error) {
		all, err := a.backend.Proposals(ctx, in.GetEnacted())
		out := &pbftv1.ListProposalsResponse{}
		for i := range all {
			out.Proposals = append(out.Proposals, proposalOf(&all[i]))
		}
		return out, err
	})
}

func proposalOf(p *request.Proposal) *pbftv1.AdminProposal {
	out := &pbftv1.AdminProposal{
		Id: p.ID().String(), Serial: p.Serial, Author: crypto.FormatPublicKey(p.Author[:]), Operation: p.Op,
		State: pbftv1.ProposalState(p.State), CreatedUs: p.CreatedUS, EnactedUs: p.EnactedUS,
	}
	for _, key := range p.Approvals {
		out.Approvals = append(out.Approvals, crypto.FormatPublicKey(key[:]))
	}
	for _, key := range p.Rejections {
		out.Rejections = append(out.Rejections, crypto.FormatPublicKey(key[:]))
	}
	return out
}
