package health

import "testing"

func TestItTakesSeveralReplicasToShowThatAQuotaIsNearlyFull(t *testing.T) {
	for second, want := range map[string]string{"a/": "-1:quota_nearly_full?", "b/": ""} {
		c := fourReplicas(t, func(r []Replica) {
			r[0].Claim.NearlyFullSpaces, r[1].Claim.NearlyFullSpaces = []string{"a/", "a/"}, []string{second}
		})
		if got := kinds(c); got != want {
			t.Errorf("the problems are %q, want %q", got, want)
		}
	}
}
