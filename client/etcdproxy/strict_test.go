//go:build !quick

package etcdproxy

import (
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func inBothModes(t *testing.T, test func(t *testing.T, l *lab, p *running, strict bool)) {
	for name, strict := range map[string]bool{"default": false, "strict": true} {
		t.Run(name, func(t *testing.T) {
			testport.Simulate(t, func(t *testing.T) {
				l := &lab{Cluster: replicatest.Start(t, 4, "state_machine: etcd\nrules_version: 3"), t: t}
				test(t, l, must(l.tryStart(Options{Strict: strict}))(t), strict)
			})
		})
	}
}

func txnOf(steps ...*pb.RequestOp) *pb.TxnRequest { return &pb.TxnRequest{Success: steps} }

func reading(q *pb.RangeRequest) *pb.TxnRequest {
	return txnOf(&pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: q}})
}

func TestOnlyAStrictProxyOmitsLeasesWithKeysOnly(t *testing.T) {
	inBothModes(t, func(t *testing.T, _ *lab, p *running, strict bool) {
		ctx, key := t.Context(), []byte("k")
		must(p.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 7, TTL: 100}))(t)
		must(p.Put(ctx, &pb.PutRequest{Key: key, Lease: 7}))(t)
		for by, want := range map[pb.RangeRequest_SortTarget]bool{pb.RangeRequest_KEY: strict, pb.RangeRequest_VALUE: false} {
			q := &pb.RangeRequest{Key: key, KeysOnly: true, SortTarget: by}
			for i, r := range []*pb.RangeResponse{
				must(p.Range(ctx, q))(t), must(must(p.RangeStream(ctx, q))(t).Recv())(t).RangeResponse,
				must(p.Txn(ctx, txnOf(txnOp(reading(q)))))(t).Responses[0].GetResponseTxn().Responses[0].GetResponseRange(),
			} {
				if omitted := r.Kvs[0].Lease == 0; omitted != want {
					t.Errorf("call %d, sorted by %v, returned %v", i, by, r)
				}
			}
		}
	})
}

func TestOnlyAStrictProxyRefusesNegativeRevisionsInTransactions(t *testing.T) {
	inBothModes(t, func(t *testing.T, _ *lab, p *running, strict bool) {
		check := func(revision int64, refused bool) {
			q := &pb.RangeRequest{Key: []byte("k"), Revision: revision}
			must(p.Range(t.Context(), q))(t)
			if _, err := p.Txn(t.Context(), txnOf(putOp("k"), txnOp(reading(q)))); refused {
				wantError(t, err, codes.OutOfRange, "compacted")
			} else if err != nil {
				t.Errorf("revision %d: %v", revision, err)
			}
		}
		check(-1, false)
		check(-2, strict)
		must(p.Compact(t.Context(), &pb.CompactionRequest{Revision: 1, Physical: true}))(t)
		check(-1, strict)
	})
}

func TestOnlyAStrictProxyWaitsForAPhysicalCompaction(t *testing.T) {
	inBothModes(t, func(t *testing.T, _ *lab, p *running, strict bool) {
		const size = 100_000
		p.put("k", strings.Repeat("x", size))
		p.put("k", "small")
		must(p.Compact(t.Context(), &pb.CompactionRequest{Revision: p.put("other", ""), Physical: true}))(t)
		used := must(pb.NewMaintenanceClient(p.conn).Status(t.Context(), &pb.StatusRequest{}))(t).DbSize
		if freed := used < size; freed != strict {
			t.Errorf("the store uses %d bytes", used)
		}
	})
}

func TestOnlyAStrictProxyIgnoresARequestForProgressOnALaggingStream(t *testing.T) {
	inBothModes(t, func(t *testing.T, l *lab, p *running, strict bool) {
		revision := p.put("k", "old")
		for i := range l.Config.Nodes { // The request then arrives before the events do.
			testport.Shape(t, l.Addr(i), testport.Link{Delay: 10 * time.Millisecond})
		}
		w := p.watch(t.Context(), &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: revision})
		must(0, w.Send(progress))(t)
		wantRevisions(t, w, revision, revision)
		time.Sleep(time.Second)
		p.put("k", "new")
		if r := must(w.Recv())(t); (len(r.Events) > 0) != strict {
			t.Errorf("the next response is %v", r)
		}
	})
}

func TestOnlyAStrictProxyOmitsAPutThatTheCompactedRevisionSuperseded(t *testing.T) {
	inBothModes(t, func(t *testing.T, _ *lab, p *running, strict bool) {
		ctx, rest := t.Context(), &pb.DeleteRangeRequest{Key: []byte("b"), RangeEnd: []byte{0}}
		deletion := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: rest}}
		for range 2 {
			must(p.Txn(ctx, txnOf(putOp("a"), putOp("b"), deletion)))(t)
		}
		must(p.Compact(ctx, &pb.CompactionRequest{Revision: 2}))(t)
		w := p.watch(ctx, &pb.WatchCreateRequest{Key: []byte("a"), RangeEnd: []byte("c"), StartRevision: 2})
		if events, want := must(w.Recv())(t).Events, map[bool]int{false: 6, true: 5}[strict]; len(events) != want {
			t.Errorf("got %v, want %d events", events, want)
		}
	})
}

func TestOnlyAStrictProxyComparesWithoutAQuorumUnlessAskedTo(t *testing.T) {
	longtest.Slow(t)
	inBothModes(t, func(t *testing.T, l *lab, p *running, strict bool) {
		p.put("k", "v")
		l.StopReplica(2)
		l.StopReplica(3)
		if _, err := p.Txn(t.Context(), &pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("k")}}}); (err == nil) != strict {
			t.Errorf("got the error %v", err)
		}
	})
}
