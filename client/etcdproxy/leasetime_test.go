//go:build !quick

package etcdproxy

import (
	"fmt"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestLeasesCarryTheProxysTimeIfTheRulesAllowIt(t *testing.T) {
	for version, want := range map[int][]bool{2: {true, false, false}, 3: {true, true}} {
		testport.Simulate(t, func(t *testing.T) {
			l := &lab{Cluster: replicatest.Start(t, 1, fmt.Sprint("state_machine: etcd\nrules_version: ", version)), t: t}
			p := l.start()
			for range 2 {
				must(p.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 5}))(t)
			}
			var dated []bool
			for _, entry := range l.Dump(0) {
				if o := new(op.Op); o.Decode(entry.GetOp()) == op.OK && o.Kind == op.KindGrant {
					dated = append(dated, o.SentUS != 0)
				}
			}
			if !slices.Equal(dated, want) {
				t.Errorf("under version %d, the grants had a time: %v, want %v", version, dated, want)
			}
		})
	}
}
