//go:build !quick

package etcdproxy

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// The differential test in tools/etcd compares responses with etcd's. These tests cover the behaviour that is specific
// to the proxy.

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
			t.Errorf("got the keys %s, count %d and more %v, want bda, 4 and true",
				keysOf(newest.Kvs), newest.Count, newest.More)
		}
		stream := must(p.RangeStream(ctx, &pb.RangeRequest{Key: from, RangeEnd: to, Limit: 3}))(t)
		var parts []string
		var last *pb.RangeResponse
		for part, err := stream.Recv(); !errors.Is(err, io.EOF); part, err = stream.Recv() {
			last = must(part, err)(t).RangeResponse
			parts = append(parts, keysOf(last.Kvs))
		}
		if len(parts) < 2 || strings.Join(parts, "") != "abc" || !last.More || last.Count != 4 || last.Header.Revision != 5 {
			t.Errorf("got the parts %q and the count %d, want abc in several parts and 4", parts, last.Count)
		}
		deleted := must(p.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: from, RangeEnd: to, PrevKv: true}))(t)
		if keysOf(deleted.PrevKvs) != "abcd" || len(deleted.PrevKvs[3].Value) != 600<<10 {
			t.Errorf("the deleted keys are %s, want abcd with their values", keysOf(deleted.PrevKvs))
		}
	})
}

func TestARequestOverALimitChangesNothing(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p, ctx := l.start(), t.Context()
		large := &pb.PutRequest{Key: []byte("k"), Value: make([]byte, DefaultRequestBytes)}
		wantError(t, errorOf(p.Put(ctx, large)), codes.InvalidArgument, "etcdserver: request is too large")
		long := &pb.TxnRequest{Success: slices.Repeat([]*pb.RequestOp{putOp("k")}, op.MaxTxnOps+1)}
		wantError(t, errorOf(p.Txn(ctx, long)), codes.InvalidArgument, "etcdserver: too many operations in txn request")
		deep := &pb.TxnRequest{Success: []*pb.RequestOp{putOp("k")}}
		for range op.MaxTxnDepth {
			deep = &pb.TxnRequest{Success: []*pb.RequestOp{txnOp(deep)}}
		}
		wantError(t, errorOf(p.Txn(ctx, deep)), codes.InvalidArgument, fmt.Sprint(op.MaxTxnDepth, " levels"))
		if r := p.get("k"); r.Header.Revision != 1 {
			t.Errorf("got %v, want an unchanged store at revision 1", r)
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
		testport.Spread(t, l.Config.Nodes, delay)
		stream, renewed := must(p.LeaseKeepAlive(ctx))(t), time.Now()
		for id := range int64(leases) {
			must(0, stream.Send(&pb.LeaseKeepAliveRequest{ID: id + 1}))(t)
		}
		must(0, stream.CloseSend())(t)
		for id := range int64(leases) {
			if r := must(stream.Recv())(t); r.ID != id+1 || r.TTL != 5 {
				t.Fatalf("answer %d is %v, want the leases in order, each with a TTL of 5", id, r)
			}
		}
		if took := time.Since(renewed); took > 3*5*delay { // One write takes five delays.
			t.Errorf("the renewals took %v, want at most the time of three writes", took)
		}
		e := must(w.Recv())(t).Events[0]
		if took := time.Since(renewed); e.Type != mvccpb.Event_DELETE || took < 5*time.Second || took > 7*time.Second {
			t.Errorf("got the event %v at %v after the renewal, want a deletion after 5 to 7 s", e, took)
		}
	})
}

func TestConcurrentReadsGetTheirOwnAnswers(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p := l.start()
		values := []string{"small", strings.Repeat("a", 700<<10), strings.Repeat("b", 700<<10), "after the page is full"}
		for i, value := range values {
			p.put(fmt.Sprint(i), value)
		}
		var readers sync.WaitGroup
		for i := range 2 * op.MaxTxnOps {
			readers.Go(func() {
				r, err := p.Range(t.Context(), &pb.RangeRequest{Key: fmt.Append(nil, i), Revision: int64(i % 7 / 6 * 99)})
				switch {
				case i%7 == 6: // This read's error must not affect the others.
					wantError(t, err, codes.OutOfRange, "future revision")
				case err != nil || r.Header.Revision != 5 || (r.Count == 1) != (i < len(values)):
					t.Errorf("key %d: unexpected count %d, header %v or error %v", i, r.GetCount(), r.GetHeader(), err)
				case i < len(values) && string(r.Kvs[0].Value) != values[i]:
					t.Errorf("key %d has the wrong value %.20q", i, r.Kvs[0].Value)
				}
			})
		}
		readers.Wait()
	})
}

// BenchmarkCalls measures the combined cost of the callers, the proxy and four replicas. The replicas have keys but no
// disks.
func BenchmarkCalls(b *testing.B) {
	c := replicatest.StartSigned(b, 4, "state_machine: etcd")
	o := pbftclient.FromConfig(c.Config)
	o.Key, o.ClientID = c.Admin, request.AdminClient
	Configure(&o)
	client, err := pbftclient.New(o)
	if err != nil {
		b.Fatal(err)
	}
	defer client.Close()
	ln := testport.Listen(b)
	options := Options{Client: client, Name: o.ClientID, Config: c.Config, Logger: slog.New(slog.DiscardHandler)}
	go func() { _ = Serve(b.Context(), []door.Port{{Listener: ln}}, options) }() // If it fails, so do the calls.
	conn, err := grpc.NewClient(ln.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		b.Fatal(err)
	}
	defer conn.Close()
	kv, key, value := pb.NewKVClient(conn), []byte("key"), make([]byte, 64)
	for _, name := range []string{"put", "get"} {
		b.Run(name, func(b *testing.B) {
			b.SetParallelism(200 / runtime.GOMAXPROCS(0))
			b.RunParallel(func(each *testing.PB) {
				for err := error(nil); each.Next(); {
					if name == "put" {
						_, err = kv.Put(b.Context(), &pb.PutRequest{Key: key, Value: value})
					} else {
						_, err = kv.Range(b.Context(), &pb.RangeRequest{Key: key})
					}
					if err != nil {
						b.Error(err)
					}
				}
			})
		})
	}
}
