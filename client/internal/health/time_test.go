package health

import "testing"

func TestItTakesSeveralClocksToShowThatTheAgreedTimeIsAhead(t *testing.T) {
	for _, test := range []struct {
		reporters int
		version   uint64
		want      string
	}{{1, 3, "0:clock_behind?"}, {2, 3, "-1:time_ahead?"}, {4, 2, "-1:time_frozen?"}} {
		c := fourReplicas(t, func(r []Replica) {
			for i := range test.reporters {
				r[i].Claim.TimeAheadS, r[i].Claim.RulesVersion = 3600, test.version
			}
		})
		if got := kinds(c); got != test.want {
			t.Errorf("the problems are %q, want %q", got, test.want)
		}
	}
}
