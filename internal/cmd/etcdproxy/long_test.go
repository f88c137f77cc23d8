package etcdproxy

import (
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
	"github.com/pbft-go/pbft/internal/longtest"
	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

const manyKeys = 60_000

// withManyKeys fills a store. The keys that a sample of every second key would select get the lowest values.
func withManyKeys(t *testing.T, test func(*testing.T, *lab, *running)) {
	testport.Simulate(t, func(t *testing.T) {
		const perTxn = 3000
		l := &lab{Cluster: replicatest.Start(t, 4, "state_machine: etcd\nrules_version: 3"), t: t}
		p := must(l.tryStart(Options{MaxTxnOps: perTxn}))(t)
		for n := range uint64(manyKeys / perTxn) {
			fill := new(pb.TxnRequest)
			for i := range uint64(perTxn) {
				x := ((n+2)<<17 | i<<1) * 0xbf58476d1ce4e5b9
				x = (x ^ x>>27) * 0x94d049bb133111eb
				put := &pb.PutRequest{Key: fmt.Appendf(nil, "k%04d/%02d", i, n)}
				put.Value = fmt.Appendf(nil, "%d%030d", (x^x>>31)%2, i%7)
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

func TestASortedRangeWithAHighLimitTransfersOnlyItsResult(t *testing.T) {
	longtest.Slow(t)
	withManyKeys(t, func(t *testing.T, l *lab, p *running) {
		check := func(q *pb.RangeRequest) (bytes, result int) {
			before := l.clientBytes()
			got, limit := must(p.Range(t.Context(), q))(t), q.Limit
			bytes, q.Limit = l.clientBytes()-before, 0
			all := must(p.Range(t.Context(), q))(t)
			want := all.Kvs[:min(int(limit), len(all.Kvs))]
			same := slices.EqualFunc(got.Kvs, want, func(a, b *mvccpb.KeyValue) bool { return proto.Equal(a, b) })
			if !same || got.Count != all.Count || got.More != (len(want) < len(all.Kvs)) {
				t.Errorf("with the limit %d, %v has a wrong result, of %d pairs and count %d", limit, q, len(got.Kvs), got.Count)
			}
			encoded := op.Result{Kind: op.KindPage, Response: op.Response{Kind: op.Range}}
			for _, kv := range want { // The numbers are so small that they take as much room as zeros.
				encoded.Response.Pairs = append(encoded.Response.Pairs, op.Pair{Key: kv.Key, Value: kv.Value})
			}
			return bytes, len(encoded.Append(nil))
		}
		past := sorted(pb.RangeRequest_CREATE, pb.RangeRequest_ASCEND, 11_000)
		past.Revision, past.MinModRevision = 18, 4
		small := sorted(pb.RangeRequest_VALUE, pb.RangeRequest_DESCEND, 11_000)
		small.RangeEnd = []byte("k0100")
		keys := func(q *pb.RangeRequest) *pb.RangeRequest {
			q = proto.CloneOf(q)
			q.KeysOnly, q.SortTarget = true, pb.RangeRequest_VALUE
			return q
		}
		short := sorted(pb.RangeRequest_MOD, pb.RangeRequest_DESCEND, 10_001) // One step can examine its keys.
		short.RangeEnd = []byte("k0600")
		exact := sorted(pb.RangeRequest_VALUE, pb.RangeRequest_DESCEND, 2*op.MaxRanked) // It ends with a full pass.
		exact.RangeEnd = []byte("k1000/02")
		for _, q := range []*pb.RangeRequest{
			sorted(pb.RangeRequest_MOD, pb.RangeRequest_DESCEND, 10_001), past, small, short, exact,
			keys(past), keys(small), keys(short), keys(exact),
			sorted(pb.RangeRequest_VERSION, pb.RangeRequest_DESCEND, 12_000),
			sorted(pb.RangeRequest_VALUE, pb.RangeRequest_DESCEND, 25_000),
			sorted(pb.RangeRequest_VALUE, pb.RangeRequest_ASCEND, 10_001), // The sample yields only half of the pairs.
			sorted(pb.RangeRequest_MOD, pb.RangeRequest_ASCEND, math.MaxInt64-1),
		} {
			const envelopes = 8 << 10
			if bytes, result := check(q); bytes > result+envelopes {
				t.Errorf("%v transferred %d bytes for a result of %d", q, bytes, result)
			}
		}
		if bytes, result := check(sorted(pb.RangeRequest_VALUE, pb.RangeRequest_DESCEND, 10_001)); bytes < 2*result {
			t.Errorf("the sample was meant to mislead, but %d bytes sufficed for a result of %d", bytes, result)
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

func TestThePairsOfAMisledAttemptDoNotCountTowardsTheMemoryLimit(t *testing.T) {
	longtest.Slow(t)
	withManyKeys(t, func(t *testing.T, l *lab, _ *running) {
		p := &proxy{store: l.store(), joined: limit{max: maxJoinedBytes}}
		q := must(p.rangeRequest(sorted(pb.RangeRequest_VALUE, pb.RangeRequest_ASCEND, 10_001)))(t)
		r := &must(p.store.do(t.Context(), &op.Op{Kind: op.KindRequest, Request: q}))(t).Response
		got, want := joiner{p: p}, joiner{p: p}
		defer got.release()
		defer want.release()
		if err := got.complete(t.Context(), &q, r); err != nil || want.reserve(r.Pairs) != nil || got.taken != want.taken {
			t.Errorf("got %d reserved bytes and the error %v, want %d bytes", got.taken, err, want.taken)
		}
	})
}
