package etcdproxy

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/wire"
)

func TestOnlyLargeWatchResponsesWaitForBulkWork(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		codec := make(bulkWork, 1).codec(wire.Codec()).(bulkCodec)
		for events, waits := range map[int]bool{0: false, bulkEvents - 1: false, bulkEvents: true, hugeEvents + 1: true} {
			r := &pb.WatchResponse{Header: &pb.ResponseHeader{Revision: 7}, WatchId: 3, Fragment: true}
			for i := range events {
				r.Events = append(r.Events, &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: fmt.Append(nil, i)}})
			}
			want, release := must(proto.Marshal(r))(t), make(chan struct{})
			go codec.bulk.do(bulkEvents, func() { <-release })
			synctest.Wait()
			var done atomic.Bool
			go func() {
				if got, err := codec.Marshal(r); err != nil || !bytes.Equal(got.Materialize(), want) {
					t.Errorf("the encoding of %d events differs from protobuf's, and the error is %v", events, err)
				}
				done.Store(true)
			}()
			if synctest.Wait(); done.Load() == waits {
				t.Errorf("a response with %d events waited: %t, want %t", events, !waits, waits)
			}
			if full := len(codec.huge) == cap(codec.huge); full != (events >= hugeEvents) {
				t.Errorf("a response with %d events keeps huge ones waiting: %t, want %t", events, full, !full)
			}
			close(release)
			synctest.Wait()
		}
	})
}

func TestSpansWithFewEventsDoNotWaitForALargeRevision(t *testing.T) {
	spans, counts := make([]op.Span, 64), make([]int64, 64)
	for i := range spans {
		spans[i].Key = fmt.Append(nil, i)
	}
	copy(counts, []int64{1e6, 16, 600, 500})
	if got := denseSpans(spans, counts); len(got) != 2 || !hasSpan(got, spans[0]) || !hasSpan(got, spans[2]) {
		t.Errorf("the dense spans are %q, want only 0 and 2", got)
	}
}

func TestLargeResponsesKeepEveryPairInOrder(t *testing.T) {
	pairs := make([]op.Pair, 2*chunkSize+1)
	for i := range pairs {
		pairs[i].Mod = int64(i)
	}
	got := keyValues(appendPages(nil, pairs[:1], pairs[1:]))
	if len(got) != len(pairs) {
		t.Fatalf("got %d pairs, want %d", len(got), len(pairs))
	}
	for i, kv := range got {
		if kv.ModRevision != int64(i) {
			t.Fatalf("pair %d has revision %d, want %[1]d", i, kv.ModRevision)
		}
	}
}
