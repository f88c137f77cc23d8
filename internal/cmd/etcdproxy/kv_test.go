package etcdproxy

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// The differential test in tools/etcd compares responses with etcd's. These tests cover what is the proxy's own.

func putOp(key string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key)}}}
}

func txnOp(q *pb.TxnRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: q}}
}

func keysOf(pairs []*mvccpb.KeyValue) (keys string) {
	for _, kv := range pairs {
		keys += string(kv.Key)
	}
	return keys
}

func TestLargeResponsesAreJoinedFromPages(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p, ctx, from, to := l.start(), t.Context(), []byte("a"), []byte("z")
		for _, key := range []string{"c", "a", "d", "b"} {
			p.put(key, strings.Repeat(key, 600<<10))
		}
		newest := must(p.Range(ctx, &pb.RangeRequest{
			Key: from, RangeEnd: to, Limit: 3, SortTarget: pb.RangeRequest_MOD, SortOrder: pb.RangeRequest_DESCEND,
		}))(t)
		if keysOf(newest.Kvs) != "bda" || !newest.More || newest.Count != 4 {
			t.Errorf("the newest three are %s of %d, more: %v", keysOf(newest.Kvs), newest.Count, newest.More)
		}
		stream := must(p.RangeStream(ctx, &pb.RangeRequest{Key: from, RangeEnd: to, Limit: 3}))(t)
		var parts []string
		var last *pb.RangeResponse
		for part, err := stream.Recv(); !errors.Is(err, io.EOF); part, err = stream.Recv() {
			last = must(part, err)(t).RangeResponse
			parts = append(parts, keysOf(last.Kvs))
		}
		if len(parts) < 2 || strings.Join(parts, "") != "abc" || !last.More || last.Count != 4 || last.Header.Revision != 5 {
			t.Errorf("the stream had the parts %q and the count %d", parts, last.Count)
		}
		deleted := must(p.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: from, RangeEnd: to, PrevKv: true}))(t)
		if keysOf(deleted.PrevKvs) != "abcd" || len(deleted.PrevKvs[3].Value) != 600<<10 {
			t.Errorf("the deleted keys are %s", keysOf(deleted.PrevKvs))
		}
	})
}

func TestARequestOverALimitChangesNothing(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p, ctx := l.start(), t.Context()
		large := &pb.PutRequest{Key: []byte("k"), Value: make([]byte, maxRequestBytes)}
		wantError(t, errorOf(p.Put(ctx, large)), codes.InvalidArgument, "etcdserver: request is too large")
		long := &pb.TxnRequest{Success: slices.Repeat([]*pb.RequestOp{putOp("k")}, op.MaxTxnOps+1)}
		wantError(t, errorOf(p.Txn(ctx, long)), codes.InvalidArgument, "etcdserver: too many operations in txn request")
		deep := &pb.TxnRequest{Success: []*pb.RequestOp{putOp("k")}}
		for range op.MaxTxnDepth {
			deep = &pb.TxnRequest{Success: []*pb.RequestOp{txnOp(deep)}}
		}
		wantError(t, errorOf(p.Txn(ctx, deep)), codes.InvalidArgument, fmt.Sprint(op.MaxTxnDepth, " levels"))
		odd := &pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("k"), Result: 256}}, Success: []*pb.RequestOp{putOp("k")}}
		wantError(t, errorOf(p.Txn(ctx, odd)), codes.InvalidArgument, "got 256")
		if r := p.get("k"); r.Header.Revision != 1 {
			t.Errorf("got %v", r)
		}
	})
}

func TestKeepAlivesShareARoundTripAndLeasesEndInAnIdleCluster(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		const delay, leases = 50 * time.Millisecond, 10
		p, ctx := l.start(), t.Context()
		for id := range int64(leases) {
			must(p.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id + 1, TTL: 5}))(t)
		}
		must(p.Put(ctx, &pb.PutRequest{Key: []byte("k"), Lease: 1}))(t)
		w := p.watch(ctx, &pb.WatchCreateRequest{Key: []byte("k")})
		time.Sleep(3 * time.Second)
		l.Spread(delay)
		stream, renewed := must(p.LeaseKeepAlive(ctx))(t), time.Now()
		for id := range int64(leases) {
			must(0, stream.Send(&pb.LeaseKeepAliveRequest{ID: id + 1}))(t)
		}
		must(0, stream.CloseSend())(t)
		for id := range int64(leases) {
			if r := must(stream.Recv())(t); r.ID != id+1 || r.TTL != 5 {
				t.Fatalf("answer %d is %v", id, r)
			}
		}
		if took := time.Since(renewed); took > 3*5*delay { // One write takes five delays.
			t.Errorf("the renewals took %v", took)
		}
		e := must(w.Recv())(t).Events[0]
		if took := time.Since(renewed); e.Type != mvccpb.Event_DELETE || took < 5*time.Second || took > 7*time.Second {
			t.Errorf("got %v, %v after the renewal of a lease of 5 s", e, took)
		}
	})
}
