package replica

import (
	"context"

	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/execution"
)

// Proposals returns the administrators' proposals. Those that have taken effect are included only if enacted is true.
func (b backend) Proposals(ctx context.Context, enacted bool) ([]request.Proposal, error) {
	return inspectExecutor(ctx, b.exec, func(e *execution.Engine) []request.Proposal { return e.Proposals(enacted) })
}

// Managers returns, for each name, the client with the admin right that manages it, or "" if there is none.
func (b backend) Managers(ctx context.Context, names []string) ([]string, error) {
	return inspectExecutor(ctx, b.exec, func(e *execution.Engine) []string {
		managers := make([]string, len(names))
		for i, name := range names {
			managers[i] = e.Manager(name)
		}
		return managers
	})
}
