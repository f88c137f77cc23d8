package gateway

import (
	"context"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// ListEvidence returns the exhibits that this replica has kept.
func (a api) ListEvidence(ctx context.Context, _ *pbftv1.ListEvidenceRequest) (*pbftv1.ListEvidenceResponse, error) {
	if err := a.mayRead(ctx); err != nil {
		return nil, err
	}
	all, err := a.backend.Exhibits()
	return &pbftv1.ListEvidenceResponse{Exhibits: all}, err
}

// SubmitEvidence keeps an exhibit. Any client may call it, because the signatures speak for themselves.
func (a api) SubmitEvidence(
	_ context.Context, in *pbftv1.SubmitEvidenceRequest,
) (*pbftv1.SubmitEvidenceResponse, error) {
	return &pbftv1.SubmitEvidenceResponse{}, a.backend.KeepExhibit(in.GetExhibit())
}

func (adapter) Exhibits() ([]*pbftv1.Exhibit, error) { return nil, errNoReplica }
func (adapter) KeepExhibit(*pbftv1.Exhibit) error    { return errNoReplica }
