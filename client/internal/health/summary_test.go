package health

import (
	"io"
	"strings"
	"testing"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

func TestTheVerdictSaysWhetherTheClusterDoesItsWork(t *testing.T) {
	stall := func(x *Claim) {
		x.Stalled, x.StatusReason = true, "it has executed nothing"
		x.LongWaits = &pbftv1.LongWaits{Cause: overloaded, RequestsPerS: 1}
	}
	refuse := func(x *Claim) { x.LowDisks, x.WritesRefused = []uint32{3}, true }
	unready := func(x *Claim) { x.StatusReason = "its disk does not respond" }

	for name, test := range map[string]struct {
		change        func(*Claim)
		replicas      int
		verdict, kind string
	}{
		"all have stalled":           {stall, 4, "executes nothing", "-1:no_execution 0:not_ready"},
		"a liar claims to be ready":  {stall, 3, "executes nothing", "-1:no_execution 0:not_ready"},
		"two still answer clients":   {stall, 2, "only 2 of 4 replicas are ready", "-1:long_waits? 0:not_ready"},
		"a liar claims a stall":      {stall, 1, "working with 3 of 4", "0:not_ready"},
		"none is ready":              {unready, 4, "only 0 of 4 replicas are ready", "0:not_ready"},
		"f+1 refuse writes":          {refuse, 2, "refuses new writes", "-1:low_disks"},
		"a liar claims to refuse":    {refuse, 1, "All 4 replicas are working", ""},
		"one disk is low, all agree": {func(x *Claim) { x.LowDisks = []uint32{3} }, 4, "All 4 replicas are working", ""},
		"a clock is fast":            {func(x *Claim) { x.ClockAheadS = 3600 }, 1, "needs attention", "0:clock_ahead?"},
	} {
		c := fourReplicas(t, func(r []Replica) {
			for i := range test.replicas {
				test.change(r[i].Claim)
			}
		})
		if _, got := c.Verdict(); !strings.Contains(got, test.verdict) {
			t.Errorf("%s: the verdict is %q, want it to contain %q", name, got, test.verdict)
		}
		if got := kinds(c); !strings.HasPrefix(got, test.kind) || (got == "") != (test.kind == "") {
			t.Errorf("%s: the problems are %q, want them to begin with %q", name, got, test.kind)
		}
	}
}

func TestAStallIsNotReportedBesideTheLossOfTheQuorum(t *testing.T) {
	c := fourReplicas(t, func(r []Replica) {
		for i := range r {
			r[i].Claim.Stalled, r[i].Claim.StatusReason = true, "it has executed nothing"
		}
		r[2].Claim, r[3].Claim = nil, nil
		r[2].Err, r[3].Err = io.EOF, io.EOF
	})
	if got := kinds(c); !strings.Contains(got, "no_quorum") || strings.Contains(got, "no_execution") {
		t.Errorf("the problems are %q, want no_quorum without no_execution", got)
	}
}
