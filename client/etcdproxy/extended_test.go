//go:build !quick

package etcdproxy

import (
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestTheLatestRulesAndTheFlagsLiftTheLimits(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		const keys = op.MaxComparedKeys + 100
		l := &lab{Cluster: replicatest.Start(t, 4, "state_machine: etcd\nrules_version: 3"), t: t}
		p, ctx := must(l.tryStart(Options{MaxTxnOps: keys, MaxRequestBytes: 2 << 20}))(t), t.Context()
		must(p.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 1, TTL: 600}))(t)
		fill, from, to := new(pb.TxnRequest), []byte("k"), []byte("l")
		for i := range keys + 1 {
			put := &pb.PutRequest{Key: fmt.Appendf(nil, "k%05d", i), Value: fmt.Appendf(nil, "%070d", i%9000), Lease: 1}
			fill.Success = append(fill.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		wantError(t, errorOf(p.Txn(ctx, fill)), codes.InvalidArgument, "too many operations")
		fill.Success = fill.Success[:keys]
		revision := must(p.Txn(ctx, fill))(t).Header.Revision
		if r := must(p.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: 1, Keys: true}))(t); len(r.Keys) != keys {
			t.Errorf("the lease lists %d keys, want %d", len(r.Keys), keys)
		}

		remove := &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: from, RangeEnd: to}}
		done := must(p.Txn(ctx, &pb.TxnRequest{
			Compare: []*pb.Compare{{Key: from, RangeEnd: to, Result: pb.Compare_GREATER}},
			Success: []*pb.RequestOp{{Request: remove}},
		}))(t)
		if !done.Succeeded || done.Responses[0].GetResponseDeleteRange().Deleted != keys {
			t.Errorf("the deletion returned %v", done)
		}

		q := &pb.RangeRequest{Key: from, RangeEnd: to, Revision: revision, Limit: 2, SortOrder: pb.RangeRequest_DESCEND}
		for want, by := range map[string]pb.RangeRequest_SortTarget{
			"k20098": pb.RangeRequest_KEY, "k17999": pb.RangeRequest_VALUE,
		} {
			q.SortTarget = by
			r := must(p.Range(ctx, q))(t)
			if len(r.Kvs) != 2 || string(r.Kvs[1].Key) != want || r.Count != keys || r.Header.Revision != revision+1 {
				t.Errorf("sorting by %v returned %v", by, r)
			}
		}
		must(p.Compact(ctx, &pb.CompactionRequest{Revision: revision + 1}))(t)
		wantError(t, errorOf(p.Range(ctx, q)), codes.OutOfRange, "compacted")
	})
}
