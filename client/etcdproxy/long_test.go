//go:build !quick

package etcdproxy

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

const manyKeys = 60_000

// withManyKeys fills a store. Many keys tie under every sort target but the key.
func withManyKeys(t *testing.T, test func(*testing.T, *lab, *running)) {
	testport.Simulate(t, func(t *testing.T) {
		const perTxn = 3000
		l := &lab{Cluster: replicatest.Start(t, 4, "state_machine: etcd\nrules_version: 3"), t: t}
		p := must(l.tryStart(Options{MaxTxnOps: perTxn}))(t)
		for n := range uint64(manyKeys / perTxn) {
			fill := new(pb.TxnRequest)
			for i := range uint64(perTxn) {
				put := &pb.PutRequest{Key: fmt.Appendf(nil, "k%04d/%02d", i, n), Value: fmt.Appendf(nil, "%d%030d", n%2, i%7)}
				fill.Success = append(fill.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
			}
			must(p.Txn(t.Context(), fill))(t)
		}
		test(t, l, p)
	})
}

func sorted(by pb.RangeRequest_SortTarget, order pb.RangeRequest_SortOrder, limit int64) *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), SortTarget: by, SortOrder: order, Limit: limit}
}

func TestSortingAndComparingTakeAFixedNumberOfRoundTrips(t *testing.T) {
	longtest.Slow(t)
	withManyKeys(t, func(t *testing.T, l *lab, p *running) {
		const roundTrip = 20 * time.Millisecond
		for i := range l.Config.Nodes {
			testport.Shape(t, l.Addr(i), testport.Link{Delay: roundTrip / 2})
		}
		count := func(what string, want int, call func()) {
			began := time.Now()
			call()
			if got := int(time.Since(began) / roundTrip); got != want {
				t.Errorf("%s took %d round trips, want %d", what, got, want)
			}
		}
		q := sorted(pb.RangeRequest_VALUE, pb.RangeRequest_DESCEND, 1)
		greatest := func() {
			r, err := p.Range(t.Context(), q)
			if err != nil || r.Count != manyKeys || string(r.Kvs[0].Value) != fmt.Sprintf("1%030d", 6) {
				t.Errorf("got %v and the error %v", r, err)
			}
		}
		count("sorting", 2, greatest)
		var crowd sync.WaitGroup
		for range maxLongReads + 1 { // One of them has to take the steps itself.
			crowd.Go(greatest)
		}
		count("sorting in a crowd", 8, crowd.Wait)

		filled := &pb.Compare{Key: q.Key, RangeEnd: q.RangeEnd, Target: pb.Compare_VALUE, Result: pb.Compare_GREATER}
		inner := &pb.TxnRequest{Compare: []*pb.Compare{filled}, Success: []*pb.RequestOp{putOp("x")}}
		outer := &pb.TxnRequest{Compare: inner.Compare, Success: []*pb.RequestOp{
			putOp("y"), {Request: &pb.RequestOp_RequestTxn{RequestTxn: inner}},
		}}
		for _, want := range []bool{true, false} {
			count("comparing", 3, func() {
				if r := must(p.Txn(t.Context(), outer))(t); r.Succeeded != want {
					t.Errorf("got %v, want the outcome %t", r, want)
				}
			})
			p.put("kz", "")
		}
	})
}

// sortedCopy returns the answer to q, given the pairs of its range in key order. Pairs that tie stay in that order.
func sortedCopy(all *pb.RangeResponse, q *pb.RangeRequest) *pb.RangeResponse {
	want := proto.CloneOf(all)
	slices.SortStableFunc(want.Kvs, func(a, b *mvccpb.KeyValue) int {
		if q.SortOrder == pb.RangeRequest_DESCEND {
			a, b = b, a
		}
		switch q.SortTarget {
		case pb.RangeRequest_KEY:
			return bytes.Compare(a.Key, b.Key)
		case pb.RangeRequest_MOD:
			return cmp.Compare(a.ModRevision, b.ModRevision)
		}
		return bytes.Compare(a.Value, b.Value)
	})
	if q.Limit > 0 && q.Limit < want.Count {
		want.Kvs, want.More = want.Kvs[:q.Limit], true
	}
	for _, kv := range want.Kvs {
		if q.KeysOnly {
			kv.Value = nil
		}
	}
	return want
}

func TestTheOrderOfARangeDoesNotDependOnWhetherTheReplicasOrTheProxySortIt(t *testing.T) {
	longtest.Slow(t)
	withManyKeys(t, func(t *testing.T, l *lab, p *running) {
		const ranked = op.MaxRanked - 1 // This is the highest limit that the replicas apply to any order.
		end, before := []byte("k1200"), l.clientBytes()
		all := must(p.Range(t.Context(), &pb.RangeRequest{Key: []byte("k"), RangeEnd: end}))(t)
		whole := l.clientBytes() - before
		for _, c := range []struct {
			q                    *pb.RangeRequest
			keysOnly, onReplicas bool
		}{
			{q: sorted(pb.RangeRequest_MOD, pb.RangeRequest_DESCEND, ranked), onReplicas: true},
			{q: sorted(pb.RangeRequest_MOD, pb.RangeRequest_DESCEND, ranked+1)},
			{q: sorted(pb.RangeRequest_KEY, pb.RangeRequest_DESCEND, ranked+1), onReplicas: true},
			{q: sorted(pb.RangeRequest_VALUE, pb.RangeRequest_DESCEND, ranked), keysOnly: true, onReplicas: true},
			{q: sorted(pb.RangeRequest_VALUE, pb.RangeRequest_DESCEND, ranked+1), keysOnly: true},
			{q: sorted(pb.RangeRequest_VALUE, pb.RangeRequest_ASCEND, 0), keysOnly: true},
			{q: sorted(pb.RangeRequest_VALUE, pb.RangeRequest_ASCEND, math.MaxInt64-1)},
		} {
			c.q.RangeEnd, c.q.KeysOnly = end, c.keysOnly
			before := l.clientBytes()
			if got := must(p.Range(t.Context(), c.q))(t); !proto.Equal(got, sortedCopy(all, c.q)) {
				t.Errorf("%v has a wrong result, of %d pairs and count %d", c.q, len(got.Kvs), got.Count)
			}
			if got := l.clientBytes() - before; c.onReplicas && got > whole*3/4 {
				t.Errorf("%v transferred %d bytes, although the whole range takes only %d", c.q, got, whole)
			}
		}
	})
}

// store returns a store that belongs to no running proxy.
func (l *lab) store() *store {
	s := newStore(Options{Client: l.client(), Config: l.Config, Logger: slog.New(slog.DiscardHandler)})
	l.t.Cleanup(s.close)
	s.extended.Store(true)
	must(s.status(l.t.Context()))(l.t)
	return s
}

func TestAnAbandonedLongReadKeepsItsPlaceButNotItsCaller(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		l := &lab{Cluster: replicatest.Start(t, 4, "state_machine: etcd\nrules_version: 3"), t: t}
		s := l.store()
		for i := range l.Config.Nodes {
			testport.Shape(t, l.Addr(i), testport.Link{Delay: 100 * time.Millisecond})
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if s.readLong(ctx, op.Op{Kind: op.KindRequest, Request: op.Request{Kind: op.Txn}}) != nil {
			t.Fatal("the caller had to wait for the result")
		}
		if s.long.take(maxLongReads) {
			t.Fatal("the read lost its place while the replicas were working on it")
		}
		if time.Sleep(time.Second); !s.long.take(maxLongReads) {
			t.Error("the read kept its place after it had ended")
		}
	})
}
