package backup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/server/message"
)

func TestOnlyAFormerClustersBatchMayHaveALaterEpochThanTheState(t *testing.T) {
	c := parse(t, nil, "")
	const unattested = "f+1 voters" // This is the next check, which no batch here passes.
	for _, test := range []struct {
		cluster crypto.ClusterID
		epoch   uint64
		want    string
	}{
		{c.ClusterID, 2, unattested},
		{c.ClusterID, 3, "belongs to a later epoch than the state"},
		{crypto.ClusterID{1}, 3, unattested},
	} {
		s := newSection(&Header{Cluster: c.ClusterID, Agreed: c.Agreed(), State: message.State{Epoch: 2, N: 8}})
		s.records = 1
		r := archive.Record{
			Parts: 1 << archive.Batch, Cluster: test.cluster, Header: message.Header{Epoch: test.epoch, N: 5}, Null: true,
		}
		if _, _, err := s.read(kindBatch, 1, r.Append(nil, c.ClusterID)); !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("epoch %d of cluster %v: got %v, want %q", test.epoch, test.cluster, err, test.want)
		}
	}
}
