package replica

import (
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/monitor"
)

// sampleWaits shows the watch of long waits what the core sees. Only the event loop calls it.
func (r *Replica) sampleWaits(state *loopState) {
	info := &state.info
	r.waits.Tick(state.at, monitor.WaitSample{
		Epoch:     info.Epoch,
		View:      info.View,
		Current:   info.Status == message.Normal && !state.pursuit.behind,
		Timeout:   r.config().ViewChangeTimeout,
		RoundTrip: time.Duration(info.RoundTrip) * tick,
		Allowance: time.Duration(r.core.Pace().Allowed) * tick,
		Wait:      time.Duration(info.Waiting) * tick,
		Busy:      info.Busy,
	})
}

// noteWaits passes on the clients' reports in a batch that has just been executed.
func (x *executor) noteWaits(out *execution.Output) {
	for _, wait := range out.Waits {
		name := wait.Client
		if x.keyed {
			name = request.OwnerOf(name)
		}
		x.r.waits.Report(name, wait.Took)
	}
}

func collectWaits(to scrape, s *pbftv1.LongWaits) {
	current := "unknown"
	switch {
	case s.GetOnlyClient() != "":
		current = "one_client"
	case s.GetCause() == pbftv1.WaitCause_WAIT_CAUSE_OVERLOADED:
		current = "overloaded"
	case s.GetCause() == pbftv1.WaitCause_WAIT_CAUSE_SLOW_PRIMARY:
		current = "slow_primary"
	}

	for _, cause := range []string{"overloaded", "slow_primary", "unknown", "one_client"} {
		var longest float64
		if cause == current {
			longest = float64(s.GetLongestMs()) / 1000
		}
		gauge(to, "pbft_long_wait_seconds", "Longest wait of a request, by apparent cause, while requests keep waiting "+
			"for a second or more under one primary. Otherwise it is 0.", longest, "cause", cause)
	}
}
