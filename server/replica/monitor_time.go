package replica

import (
	"time"

	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// timeAhead returns how far the agreed time is ahead of this replica's clock, or 0 if the permitted drift of the
// clocks and of a faulty primary's timestamps explains the difference.
func (r *Replica) timeAhead(e *execution.Engine) time.Duration {
	if ahead := time.Until(time.UnixMicro(e.TimeUS())); ahead > 2*r.config().MaxDrift {
		return ahead
	}
	return 0
}

// clockAhead returns how far this replica's clock is ahead of the other voters', or 0 if the permitted drift explains
// the difference. The agreed time cannot show that, because it stands still while the cluster is idle.
func (r *Replica) clockAhead(info *consensus.Info) time.Duration {
	if ahead := time.Duration(info.ClockLeadUS) * time.Microsecond; ahead > 2*r.config().MaxDrift {
		return ahead
	}
	return 0
}

// watchTime logs when the agreed time gets ahead of this replica's clock, and when the clock has caught up.
func (x *executor) watchTime() {
	switch ahead := x.r.timeAhead(x.Engine); {
	case ahead > 0 && !x.timeIsAhead:
		x.timeIsAhead = true
		version, _ := x.Engine.Versions()
		x.r.log.Warn("the agreed time is ahead of this replica's clock: check the clock, and see docs/production.md#clocks",
			"ahead", ahead.Round(time.Second), "timers_keep_running", version >= rules.CorrectionsSince)
	case x.timeIsAhead && time.Now().UnixMicro() >= x.Engine.TimeUS():
		x.timeIsAhead = false
		x.r.log.Info("this replica's clock has caught up with the agreed time")
	}
}
