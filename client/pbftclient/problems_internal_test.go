package pbftclient

import (
	"testing"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// problemsAfter returns the problems of a healthy cluster of four, once change has edited the replicas' claims.
func problemsAfter(t *testing.T, change func(claims []*pbftv1.GetStatusResponse)) []Problem {
	t.Helper()
	cfg, err := config.Parse("pbft.yaml", []byte("nodes:\n- {host: 127.0.0.1, port: 1}\n- {host: 127.0.0.1, port: 2}\n"+
		"- {host: 127.0.0.1, port: 3}\n- {host: 127.0.0.1, port: 4}\n"))
	if err != nil {
		t.Fatal(err)
	}
	known, err := membership.FromFile(cfg)
	if err != nil {
		t.Fatal(err)
	}
	s := &Status{Agreed: &AgreedStatus{}}
	var claims []*pbftv1.GetStatusResponse
	for i := range 4 {
		claim := &pbftv1.GetStatusResponse{
			Index: uint32(i), ClusterId: cfg.ClusterID[:], Status: pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL,
			MaxRulesVersion: rules.Latest,
		}
		for peer := range 4 {
			if peer != i {
				claim.Peers = append(claim.Peers, &pbftv1.PeerInfo{Index: uint32(peer), Connected: true})
			}
		}
		claims = append(claims, claim)
		s.Replicas = append(s.Replicas, ReplicaStatus{Index: i, Votes: true, State: "normal", Claim: claim})
	}
	change(claims)
	return findProblems(&clusterview.View{Known: known}, s, 0)
}

// The web page reports this situation, and the alert PBFTEquivocation rates it as critical.
func TestAStatusReportsAReplicaThatAllOthersHaveSeenEquivocate(t *testing.T) {
	if got := problemsAfter(t, func([]*pbftv1.GetStatusResponse) {}); len(got) != 0 {
		t.Fatalf("a healthy cluster has the problems %v", got)
	}
	got := problemsAfter(t, func(claims []*pbftv1.GetStatusResponse) {
		for _, claim := range claims[1:] {
			claim.Peers[0].Equivocations = 5 // The first peer of each of them is replica 0.
		}
	})
	if len(got) == 0 {
		t.Error("three replicas say that replica 0 has contradicted itself, but the status has no problem")
	}
}

// The web page reports this situation at its highest level.
func TestAStatusReportsAReplicaWithADifferentCheckpoint(t *testing.T) {
	got := problemsAfter(t, func(claims []*pbftv1.GetStatusResponse) {
		for _, claim := range claims {
			claim.Checkpoint = &pbftv1.CheckpointInfo{N: 128, Digest: []byte("the state of three replicas")}
		}
		claims[3].Checkpoint.Digest = []byte("another state")
	})
	if len(got) == 0 {
		t.Error("replica 3 reports a different state at checkpoint 128, but the status has no problem")
	}
}
