package replica

import (
	"context"
	"slices"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// Proposals returns the administrators' proposals. Those that have taken effect are included only if enacted is true.
// It judges expiry by this replica's clock, because the agreed time stands still in an idle cluster.
func (b served) Proposals(ctx context.Context, enacted bool) ([]request.Proposal, error) {
	all, err := inspectExecutor(ctx, b.exec, func(e *execution.Engine) []request.Proposal { return e.Proposals(enacted) })
	for i, p := range all {
		if p.State == request.ProposalOpen && time.Since(time.UnixMicro(p.CreatedUS)) >= rules.ProposalLifetime {
			all[i].State = request.ProposalExpired
		}
	}
	return all, err
}

func (r *Replica) collectProposals(ctx context.Context, to scrape) {
	if all, err := (served{r}).Proposals(ctx, false); err == nil {
		open := slices.DeleteFunc(all, func(p request.Proposal) bool { return p.State != request.ProposalOpen })
		gauge(to, "pbft_open_proposals", "Number of proposals that are waiting for approvals.", len(open))
	}
}

// DescribeNames returns what the state holds about each of the clients' names.
func (b served) DescribeNames(ctx context.Context, names []string) ([]execution.NameInfo, error) {
	return inspectExecutor(ctx, b.exec, func(e *execution.Engine) []execution.NameInfo {
		described := make([]execution.NameInfo, len(names))
		for i, name := range names {
			described[i] = e.DescribeName(name)
		}
		return described
	})
}
