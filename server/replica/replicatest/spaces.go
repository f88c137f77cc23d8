package replicatest

import (
	"context"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/protocol/tenancy"
	"github.com/pbft-go/pbft/server/statemachine"
)

// SetSpace creates or replaces a space or, if s has neither writers nor endings, removes it. The cluster must have
// [Options.Keys].
func (c *Cluster) SetSpace(s statemachine.Space) {
	c.t.Helper()
	space := pbftclient.Space{Prefix: s.Prefix}
	if len(s.Writers)+len(s.Endings) > 0 {
		space = pbftclient.Space(*tenancy.OpOf(s))
	}

	c.administer("set a space", func(ctx context.Context, admin *pbftclient.Client) (pbftclient.Result, error) {
		plan, err := admin.PlanSpace(ctx, space)
		if err == nil {
			_, err = admin.Apply(ctx, plan)
		}
		return pbftclient.Result{}, err
	})
}
