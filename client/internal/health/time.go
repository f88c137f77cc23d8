package health

import (
	"math"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// timeAhead is only a warning even if the timers stand still, because the remedy may involve a rolling upgrade, each
// step of which waits for a healthy cluster.
func timeAhead(c *Cluster) Problem {
	const text = "the agreed time is %v ahead of the replicas' clocks, which must have been set back; "
	ahead, _ := c.Reached((*Claim).GetTimeAheadS)
	if ahead == 0 {
		return none
	}
	if version, _ := c.Reached((*Claim).GetRulesVersion); version < rules.CorrectionsSince {
		return warning("time_frozen", text+"leases and timers stand still until the clocks catch up, "+
			"or until rules_version is raised to %d (see docs/production.md#clocks)", seconds(ahead), rules.CorrectionsSince)
	}
	return warning("time_ahead", text+"leases and timers run at %d%% of their speed until the clocks catch up "+
		"(see docs/production.md#clocks)", seconds(ahead), rules.SlewPercent)
}

func clockBehind(c *Cluster, r *Replica) Problem {
	if own := c.Claim(r.Index).GetTimeAheadS(); own > 0 && timeAhead(c) == none {
		return warning("clock_behind", "says that its clock is %v behind the agreed time", seconds(own))
	}
	return none
}

func clockAhead(c *Cluster, r *Replica) Problem {
	if own := c.Claim(r.Index).GetClockAheadS(); own > 0 {
		return warning("clock_ahead", "says that its clock is %v ahead of the other replicas' clocks", seconds(own))
	}
	return none
}

func seconds(n uint64) time.Duration {
	return time.Duration(min(n, math.MaxInt64/uint64(time.Second))) * time.Second
}
