package replicatest

import (
	"context"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/server/statemachine"
)

// SetSpace creates or replaces a space or, if s has no writers, removes it. The cluster must have [Options.Keys].
func (c *Cluster) SetSpace(s statemachine.Space) {
	c.t.Helper()
	c.administer("set a space", func(ctx context.Context, admin *pbftclient.Client) (pbftclient.Result, error) {
		plan, err := admin.PlanSpace(ctx, pbftclient.Space(s))
		if err == nil {
			_, err = admin.Apply(ctx, plan)
		}
		return pbftclient.Result{}, err
	})
}
