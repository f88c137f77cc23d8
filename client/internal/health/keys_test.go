package health

import (
	"strings"
	"testing"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

func TestOneReplicaCanNeitherRaiseNorBendAWarningAboutKeys(t *testing.T) {
	honest := &pbftv1.KeyWarning{Name: "shop", Used: 3, Limit: 100, LeftS: new(uint64(8400)), AdvisedRetentionS: 3600}
	lie := &pbftv1.KeyWarning{Name: "shop", Used: 100, Limit: 100, LeftS: new(uint64(1)), AdvisedRetentionS: 10}
	const warning = `the idempotency keys of "shop" take up 3% of the memory that is open to them, and at the recent ` +
		`rate, new keys will be refused in about 140 minutes; run "pbft retention shop 1h"`

	for honestReports, want := range map[int]string{0: "", 1: "", 2: warning, 3: warning} {
		c := fourReplicas(t, func(r []Replica) {
			for i := range r {
				r[i].Claim.RulesVersion = rules.RetentionsSince
				if i < honestReports {
					r[i].Claim.KeyWarnings = []*pbftv1.KeyWarning{honest}
				}
			}
			r[3].Claim.KeyWarnings = []*pbftv1.KeyWarning{lie, lie, lie}
		})

		if got := idempotencyLimit(c).Text; !strings.HasPrefix(got, want) || (want == "") != (got == "") {
			t.Errorf("with %d honest reports, the warning is %q, want %q", honestReports, got, want)
		}
	}
}
