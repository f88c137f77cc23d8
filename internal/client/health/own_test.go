package health

import (
	"strings"
	"testing"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

func TestAnOperatorLearnsWhatTheirReplicaMisses(t *testing.T) {
	const learner = pbftv1.ReplicaStatus_REPLICA_STATUS_LEARNER
	for want, change := range map[string]func(*Claim){
		"": func(*Claim) {},

		"replica 2 has no link to replica 3":     func(x *Claim) { x.Peers[3].Connected = false },
		"replica 2 has no link to replica 1":     func(x *Claim) { x.Peers[1].Index = 9 },
		"replica 2 has not heard from replica 0": func(x *Claim) { x.Peers[0].Status = 0 },
		"replica 1, which reports the status le": func(x *Claim) { x.Peers[1].Status = learner },
		"replica 2 is a learner":                 func(x *Claim) { x.Status = learner },
		"replica 2 says that it is not ready":    func(x *Claim) { x.StatusReason = "it is catching up" },
		"replica 2 is in epoch 0 with 5 voters":  func(x *Claim) { x.Replicas = 5 },
		"replica 2 lacks batches": func(x *Claim) {
			x.History = &pbftv1.HistoryStatus{Expected: []*pbftv1.BatchRange{{First: 1, Last: 8}}}
		},
	} {
		c := fourReplicas(t, func(all []Replica) {
			own := all[2].Claim
			own.Replicas = 4
			for _, peer := range own.GetPeers() {
				peer.Status = pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL
			}
			change(own)
		})

		got := c.OwnProblems(&c.Replicas[2])
		if len(got) != min(len(want), 1) || (want != "" && !strings.Contains(got[0].Text, want)) {
			t.Errorf("got the problems %q, want only %q", got, want)
		}
	}
}

func TestOneReplicaCannotMakeUpAnAddress(t *testing.T) {
	for witnesses, want := range []string{"", "", "b:2"} {
		c := fourReplicas(t, func(all []Replica) {
			for _, r := range all[:witnesses] {
				r.Claim.Peers[3].Address = "b:2"
				r.Claim.MaxRulesVersion = steadySince
			}
		})
		if got := c.Dialled(3); got != want {
			t.Errorf("with %d witnesses, the address is %q, want %q", witnesses, got, want)
		}
	}
}

func TestAnAddressThatEarlierReleasesHaveMerelyTriedIsIgnored(t *testing.T) {
	c := fourReplicas(t, func(all []Replica) {
		for _, r := range all {
			r.Claim.Peers[3].Address = "b:2"
			r.Claim.MaxRulesVersion = steadySince - 1
		}
	})
	if got := c.Dialled(3); got != "" {
		t.Errorf("the address is %q, want none", got)
	}
}
