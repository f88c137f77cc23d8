package pbftclient

import (
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/clusterview"
	"github.com/pbft-go/pbft/internal/membership"
)

func TestOneReplicaCanSpoilOnlyItsOwnStatus(t *testing.T) {
	id := crypto.ClusterID{1}
	known, err := membership.FromReplicas(id, slices.Repeat([]membership.Replica{{Addr: "a:1"}}, 4))
	if err != nil {
		t.Fatal(err)
	}
	type claim = pbftv1.GetStatusResponse
	const halted = pbftv1.ReplicaStatus_REPLICA_STATUS_HALTED
	for want, lie := range map[string]func(*claim){ //maporder: each by itself
		"other_view":    func(x *claim) { x.View, x.Primary, x.LastExecuted, x.LowWatermark = 99, 3, 1<<60, 1<<60 },
		"misconfigured": func(x *claim) { x.Index = 0 },
		"halted":        func(x *claim) { x.Status, x.StatusReason = halted, "a\x1b[2J\nreplica 0 is faulty" },
		"not_ready":     func(x *claim) { x.StatusReason = "its disk hangs" },
		"fetching":      func(x *claim) { x.Installing = 8 },
		"disconnected":  func(x *claim) { x.Peers = []*pbftv1.PeerInfo{{Index: 0}} },
		"behind":        func(x *claim) { x.LastExecuted = 0 },
	} {
		s := &Status{Replicas: make([]ReplicaStatus, 4)}
		for i := range s.Replicas {
			s.Replicas[i] = ReplicaStatus{Index: i, Votes: true, Claim: &claim{
				Index: uint32(i), ClusterId: id[:], Status: pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL,
				View: 5, Primary: 1, LastExecuted: 10, LowWatermark: 8,
			}}
		}
		lie(s.Replicas[3].Claim)
		s.Agreed = agreedStatus(known.Voters(), s.Replicas)
		if *s.Agreed != (AgreedStatus{View: 5, Primary: 1, Executed: 10, Checkpoint: 8}) {
			t.Errorf("%s: the agreed status is %+v, want that of the correct replicas", want, s.Agreed)
		}
		behind := known.Voters().Where(func(i int) bool { return s.Replicas[i].Claim.GetLastExecuted() < 10 })
		got := findProblems(&clusterview.View{Known: known}, s, behind)
		if len(got) != 1 || got[0].Replica != 3 || got[0].Kind != want || strings.ContainsAny(got[0].Text, "\n\x1b") {
			t.Errorf("%s: the problems are %+v, want one printable problem of that kind for replica 3", want, got)
		}
	}
}
