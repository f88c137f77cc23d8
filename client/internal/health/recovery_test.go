package health

import (
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

const sealAdvice = `nothing can be ordered, so run "pbftd recover seal" (docs/recovery.md)`

func loseData(x *Claim) {
	x.Status = pbftv1.ReplicaStatus_REPLICA_STATUS_LEARNER
	x.StatusReason = sealAdvice
}

func TestAWorkingQuorumOutranksOneReplicasAdviceToRecover(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*Claim)
		missed bool
	}{
		"it missed the seal":          {change: func(x *Claim) { x.Epoch = 2 }, missed: true},
		"it missed a restore":         {change: func(x *Claim) { x.ClusterId = []byte{2} }, missed: true},
		"it missed a later change":    {change: func(x *Claim) { x.Epoch = 3 }},
		"the others found their data": {change: func(*Claim) {}},
	} {
		c := fourReplicas(t, func(r []Replica) {
			for i := range r {
				r[i].Claim.Epoch = 4
			}
			loseData(r[3].Claim)
			test.change(r[3].Claim)
		})
		c.shared = &config.Config{Epoch: 3}

		said := c.Problems()[0].String() + c.Reason(3)
		if strings.Contains(said, "recover seal") || strings.Contains(said, "If you missed a recovery") != test.missed {
			t.Errorf("%s: the diagnosis is %q", name, said)
		}
	}
}

func TestLearnersWithoutAQuorumAreOneProblemAndKeepTheirAdvice(t *testing.T) {
	c := fourReplicas(t, func(r []Replica) {
		for _, learner := range r[1:] {
			loseData(learner.Claim)
		}
	})

	got := c.Distinct()
	if len(got) != 2 || !strings.HasPrefix(got[1].Text, "each of replicas 1, 2 and 3 is") || got[1].Quote != sealAdvice {
		t.Errorf("got %q, want the lost quorum, and one problem for all learners", got)
	}
}

func TestRecordedAddressesThatMixLoopbackAndOtherHostsAreAWarning(t *testing.T) {
	c := fourReplicas(t, func([]Replica) {})
	c.shared = &config.Config{Nodes: []config.Node{{Host: "localhost"}, {Host: "b.example"}}}
	if got := kinds(c); got != "-1:mixed_addresses?" {
		t.Errorf("the problems are %q, want a warning about the addresses", got)
	}
}
