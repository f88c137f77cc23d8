package health

import (
	"errors"
	"strings"

	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/cluster/membership"
)

// A replica that has missed a seal or a restore still sees the emergency that led to it, and advises another recovery.
// Following that advice would stop a working cluster, so the quorum's word comes first.

const missedAdvice = `its operator must follow "If you missed a recovery" in docs/recovery.md`

// LeftBehind reports whether replica i is in an epoch from before the last seal, which a quorum has confirmed.
func (c *Cluster) LeftBehind(i int) bool {
	// Only a recovery raises the epoch in the shared values. Ordinary changes count on from there.
	return c.Claim(i) != nil && c.shared != nil && c.Claim(i).GetEpoch() < c.shared.Epoch
}

func missedRecovery(c *Cluster, r *Replica) Problem {
	if !c.LeftBehind(r.Index) {
		return none
	}
	return problem("other_epoch", "has missed the recovery that began epoch %d; %s", c.shared.Epoch, missedAdvice)
}

// Reason returns what replica i says about its status, or "" if the other replicas show that to be out of date.
func (c *Cluster) Reason(i int) string {
	claim := c.Claim(i)
	if claim == nil || c.LeftBehind(i) || errors.Is(c.view.Unconfirmed, membership.ErrOutdated) {
		return ""
	}

	// A learner keeps the reason that it last gave, even if a quorum has come back since.
	ready := c.saying(func(x *Claim) bool { return x.GetStatusReason() == "" }) & c.InState(Normal)
	reason := claim.GetStatusReason()
	if c.InState(Learner).Has(i) && c.Voters.Decide(ready) && strings.Contains(reason, phrase.RecoveryPage) {
		return ""
	}
	return reason
}
