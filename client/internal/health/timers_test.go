package health

import (
	"testing"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

func TestItTakesSeveralReplicasToReportTroubleWithTimers(t *testing.T) {
	for kind, status := range map[string]*pbftv1.TimerStatus{
		"":                      {Pending: 1000},
		"-1:timers_failing?":    {RecentFaults: 1},
		"-1:timers_always_due?": {DueForS: 10},
		"-1:timers_suspended?":  {Suspended: true},
	} {
		for reporters, want := range []string{"", "", kind} {
			c := fourReplicas(t, func(r []Replica) {
				for i := range reporters {
					r[i].Claim.Timers = status
				}
			})
			if got := kinds(c); got != want {
				t.Errorf("if %d replicas report %v, the problems are %q, want %q", reporters, status, got, want)
			}
		}
	}
}
