package health

import (
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol"
)

// tooOld reports a replica whose status lacks a feature of the previous release, so that other conditions may miss its
// problems. It is only a warning, because the remedy is a rolling upgrade, each step of which waits for good health.
func tooOld(c *Cluster, r *Replica) Problem {
	x := c.Claim(r.Index)
	if x == nil {
		return none
	}

	// A replica refuses writes if no quorum has disk space, but only those that are recent enough say so.
	hidesRefusal := !x.GetWritesRefused() && !c.Voters.Decide(^lowIn(c, x))
	if x.GetMaxRulesVersion() >= protocol.PreviousRules && !hidesRefusal {
		return none
	}
	return warning("too_old", membership.TooOld)
}
