package health

import (
	"strings"
	"testing"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// Replica 1 is the primary in these tests.

func TestItTakesSeveralReplicasToReportLongWaitsAndSeveralBackupsToExplainThem(t *testing.T) {
	slow := &pbftv1.LongWaits{Cause: slowPrimary}
	busy := &pbftv1.LongWaits{Cause: overloaded, RequestsPerS: 1}
	stuck := &pbftv1.LongWaits{Cause: overloaded}
	alice := &pbftv1.LongWaits{OnlyClient: "alice", Cause: slowPrimary}
	bob := &pbftv1.LongWaits{OnlyClient: "bob"}

	for name, test := range map[string]struct {
		reports [4]*pbftv1.LongWaits
		want    string
	}{
		"one backup lies":                  {[4]*pbftv1.LongWaits{slow}, ""},
		"one backup invents a client":      {[4]*pbftv1.LongWaits{alice}, ""},
		"the primary hides the waits":      {[4]*pbftv1.LongWaits{slow, nil, slow, slow}, "-1:slow_primary?"},
		"a backup runs an earlier release": {[4]*pbftv1.LongWaits{slow, nil, nil, slow}, "-1:slow_primary?"},
		"the primary pleads overload":      {[4]*pbftv1.LongWaits{slow, busy, slow, busy}, "-1:slow_primary?"},
		"a backup blames a busy primary":   {[4]*pbftv1.LongWaits{busy, {}, busy, slow}, "-1:overloaded?"},
		"nothing is being executed":        {[4]*pbftv1.LongWaits{stuck, {}, stuck, stuck}, "-1:long_waits?"},
		"the backups disagree":             {[4]*pbftv1.LongWaits{busy, busy, nil, slow}, "-1:long_waits?"},
		"one client complains":             {[4]*pbftv1.LongWaits{bob, alice, alice, alice}, "-1:client_waits?"},
		"a backup joins that client":       {[4]*pbftv1.LongWaits{slow, alice, alice, alice}, "-1:client_waits?"},
	} {
		c := fourReplicas(t, func(r []Replica) {
			for i := range r {
				r[i].Claim.LongWaits = test.reports[i]
			}
		})
		if got := kinds(c); got != test.want {
			t.Errorf("%s: the problems are %q, want %q", name, got, test.want)
		}
	}
}

func TestOneReplicaCannotInflateTheFiguresOfLongWaits(t *testing.T) {
	c := fourReplicas(t, func(r []Replica) {
		r[0].Claim.LongWaits = &pbftv1.LongWaits{LongestMs: 3840, ForS: 45, RequestsPerS: 4}
		r[3].Claim.LongWaits = &pbftv1.LongWaits{LongestMs: 1 << 60, ForS: 1 << 60, RequestsPerS: 1 << 60}
	})

	const want = "for 45s, requests have kept waiting for up to 3.8s, while the cluster has executed about 4 a second"
	if got := c.Problems()[0].Text; !strings.HasPrefix(got, want) {
		t.Errorf("the warning is %q, want it to begin with %q", got, want)
	}
}

func TestWaitsUnderAnEarlierPrimaryAreNotHeldAgainstTheCurrentOne(t *testing.T) {
	c := fourReplicas(t, func(r []Replica) {
		r[0].Claim.View = 4
		r[0].Claim.LongWaits = &pbftv1.LongWaits{Cause: slowPrimary}
		r[3].Claim.LongWaits = &pbftv1.LongWaits{Cause: slowPrimary}
	})
	if got := kinds(c); got != "0:other_view" {
		t.Errorf("the problems are %q, want only the replica that lags", got)
	}
}
