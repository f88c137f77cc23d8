package health

import (
	"strings"
	"testing"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

func TestOneReplicaCanNeitherRaiseNorHideAWarningAboutALimit(t *testing.T) {
	for full, want := range map[int]string{1: "", 3: "-1:state_limit? -1:client_limit? -1:id_limit?"} {
		c := fourReplicas(t, func(r []Replica) {
			for i := range r {
				u := &pbftv1.Usage{Name: "alice", Used: 1, Limit: 1 << 60}
				if i < full {
					u.Used, u.Limit = 8, 10
				}
				r[i].Claim.StateUsage, r[i].Claim.ClientUsage, r[i].Claim.IdUsage = u, u, []*pbftv1.Usage{u, u}
			}
		})
		if got := kinds(c); got != want || want != "" && !strings.Contains(idLimit(c).Text, `("alice" uses 8 of 10)`) {
			t.Errorf("with %d replicas nearly full, the problems are %v, want %q", full, c.Problems(), want)
		}
	}
}

func TestVersionsAreMixedUnlessOnlyTheCompilersDiffer(t *testing.T) {
	for _, test := range []struct {
		version string
		app     uint64
		want    string
	}{
		{"pbftd v1 go1.26.1", 0, ""},
		{"pbftd v2 go1.26.0", 0, "-1:mixed_versions?"},
		{"pbftd v1 go1.26.0", 1, "-1:mixed_versions?"},
	} {
		c := fourReplicas(t, func(r []Replica) {
			for i := range r {
				r[i].Claim.Version = "pbftd v1 go1.26.0"
			}
			r[3].Claim.Version, r[3].Claim.MaxAppVersion = test.version, test.app
		})
		if got := kinds(c); got != test.want {
			t.Errorf("%+v: the problems are %q", test, got)
		}
	}
}

func TestAStateWithRoomLeftIsNotShownAsFull(t *testing.T) {
	c := fourReplicas(t, func(r []Replica) {
		for i := range r {
			r[i].Claim.StateUsage = &pbftv1.Usage{Used: 1<<20 - 1, Limit: 1 << 20}
		}
	})
	if got := stateLimit(c).Text; !strings.Contains(got, "99% of its 1.0 MiB") {
		t.Errorf("the warning is %q", got)
	}
}
