//go:build !quick

package pbftbackup

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

func TestALiarAndALaggingReplicaCannotLowerTheCheckpointOfABackup(t *testing.T) {
	known, err := membership.FromReplicas(crypto.ClusterID{}, slices.Repeat([]membership.Replica{{Addr: "a:1"}}, 4))
	if err != nil {
		t.Fatal(err)
	}
	j := &job{View: &clusterview.View{Known: known}}
	var named quorum.Tally[uint64]
	for i, n := range []uint64{16, 8, 8} { // Only replica 0 reports a checkpoint that includes the answered request.
		named.Add(i, n)
	}
	if n := j.covering(&named); n != 16 {
		t.Errorf("the checkpoint is %d, want 16", n)
	}
	named.Add(1, 1<<60)
	named.Add(3, 16)
	if n := j.covering(&named); n != 16 {
		t.Errorf("with a liar that names a high checkpoint, the checkpoint is %d, want 16", n)
	}
}
