package replica

import (
	"context"

	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
)

// IDsFrom returns up to limit client ids that belong to the same name as first, starting at first. It also returns the
// version of the rules in force.
func (b served) IDsFrom(ctx context.Context, first string, limit int) ([]string, uint64, error) {
	type answer struct {
		ids     []string
		version uint64
	}

	a, err := inspectExecutor(ctx, b.exec, func(e *execution.Engine) answer {
		version, _ := e.Versions()
		return answer{ids: e.IDsFrom(first, limit), version: version}
	})
	return a.ids, a.version, err
}

// ServiceIDs returns the ids among which the processes of a name spread out.
func (b served) ServiceIDs(ctx context.Context, name string) (clienttable.ServiceIDs, error) {
	return inspectExecutor(ctx, b.exec, func(e *execution.Engine) clienttable.ServiceIDs {
		return e.ServiceIDs(name)
	})
}
