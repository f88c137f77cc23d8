package pbftclient

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/wire"
)

// A client can learn that the cluster has grown before a replica reports the new epoch.
func TestAReplicaInAnotherEpochMayReportAnotherSize(t *testing.T) {
	k := &conn{c: &Client{o: Options{ClusterID: &crypto.ClusterID{}}}}
	k.c.epoch, k.c.members = 2, []int{0, 1, 2, 3, 4}
	for name, c := range map[string]struct {
		info     wire.ServerInfo
		accepted bool
	}{
		"an earlier epoch":                    {wire.ServerInfo{Epoch: 1}, true},
		"a later epoch":                       {wire.ServerInfo{Epoch: 3}, true},
		"the same epoch":                      {wire.ServerInfo{Epoch: 2}, false},
		"an earlier epoch of another replica": {wire.ServerInfo{Epoch: 1, Index: 1}, false},
		"an earlier epoch of another cluster": {wire.ServerInfo{Epoch: 1, Cluster: crypto.ClusterID{9}}, false},
	} {
		info := &c.info
		info.Replicas, info.ClientWindow, info.MaxGroup, info.MaxGroupBytes, info.MaxOperationBytes = 4, 1, 1, 1, 1
		if _, err := k.limitsOf(info); (err == nil) != c.accepted {
			t.Errorf("%s: got error %v, want accepted = %t", name, err, c.accepted)
		}
	}
}
