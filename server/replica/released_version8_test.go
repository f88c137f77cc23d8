package replica_test

import (
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

func TestTheIdempotencyKeysOfAReleaseSurviveTheRaisingOfTheRules(t *testing.T) {
	longtest.Slow(t)
	keysSample.run(t, func(c *foundedCluster) {
		c.start()

		admin := c.client("admin-0")
		raise := pbftclient.SetValues(config.Value{Name: rules.RulesVersionName, Value: "8"})
		plan, err := admin.PlanEdit(c.ctx, raise, false)
		c.must(err)
		effect, err := admin.Apply(c.ctx, plan)
		if err != nil || effect.Epoch == 0 {
			c.t.Fatalf("the change has the effect %+v and the error %v, want a new epoch", effect, err)
		}

		c.must(admin.AwaitEpoch(c.ctx, effect.Epoch))
		c.checkIdempotencyKeys()
	})
}
