package etcdproxy

import (
	"bytes"
	"fmt"
	"runtime"
	"slices"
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

func TestLargeKeyValueResponsesHaveTheUsualEncoding(t *testing.T) {
	kvs, h := make([]*mvccpb.KeyValue, 2*chunkSize+1), &pb.ResponseHeader{Revision: 7}
	for i := range kvs {
		kvs[i] = &mvccpb.KeyValue{Key: fmt.Append(nil, i)}
	}
	listed := &pb.RangeResponse{Header: h, Kvs: kvs, More: true, Count: 1e6}
	deleted := &pb.DeleteRangeResponse{Header: h, Deleted: 5, PrevKvs: kvs}
	inner := &pb.TxnResponse{Header: new(pb.ResponseHeader), Responses: []*pb.ResponseOp{
		{Response: &pb.ResponseOp_ResponseRange{ResponseRange: listed}},
		{Response: &pb.ResponseOp_ResponsePut{ResponsePut: new(pb.PutResponse)}},
		{Response: &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: deleted}},
	}}
	outer := &pb.TxnResponse{Header: h, Succeeded: true, Responses: []*pb.ResponseOp{
		{Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: inner}},
		{Response: &pb.ResponseOp_ResponseRange{ResponseRange: &pb.RangeResponse{Kvs: kvs[:1]}}},
	}}
	for _, m := range []proto.Message{listed, deleted, outer} {
		// The codec names each field, so it would drop one that a later version of etcd adds.
		fields := m.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			if !m.ProtoReflect().Has(fields.Get(i)) {
				t.Errorf("the test does not cover %s", fields.Get(i).FullName())
			}
		}
		got := must(newBulkWork().codec(wire.Codec()).Marshal(m))(t)
		if !bytes.Equal(got.Materialize(), must(proto.Marshal(m))(t)) {
			t.Errorf("the encoding of %T differs from protobuf's", m)
		}
	}
}

func TestHugeRangesWaitForEachOtherButNotForWatches(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		codec := make(bulkWork, 1).codec(wire.Codec()).(bulkCodec)
		for _, semaphore := range []chan struct{}{codec.bulk, codec.huge, codec.hugePairs} {
			semaphore <- struct{}{}
		}
		done := make(chan error, 1)
		go func() {
			_, err := codec.Marshal(&pb.RangeResponse{Kvs: slices.Repeat([]*mvccpb.KeyValue{{}}, hugeEvents)})
			done <- err
		}()
		if synctest.Wait(); len(done) > 0 {
			t.Error("two huge ranges were encoded side by side")
		}
		<-codec.hugePairs
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// turnsBeside returns how often another goroutine gets to run during work, if the two share a thread.
func turnsBeside(work func()) (turns int) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var done atomic.Bool
	go func() {
		defer done.Store(true)
		work()
	}()
	for ; !done.Load(); turns++ {
		runtime.Gosched()
	}
	return turns
}

func TestWorkOnLargeResponsesSharesASingleThread(t *testing.T) {
	const chunks = 32
	pair := op.Pair{Key: []byte("key"), Mod: 2, Version: 1}
	p, w := new(page), &watch{Span: op.Span{Key: pair.Key}}
	p.add(slices.Repeat([]op.Event{{Pair: pair}}, chunks*chunkSize)...)
	pairs := slices.Repeat([]op.Pair{pair}, chunks*chunkSize)
	byValue := &pb.RangeRequest{SortTarget: pb.RangeRequest_VALUE, Limit: 1}
	deleted, codec := &pb.DeleteRangeResponse{PrevKvs: keyValues(pairs)}, newBulkWork().codec(wire.Codec())
	for _, c := range []struct {
		name   string
		passes int
		work   func()
	}{
		{"indexing events", 1, p.index},
		{"preparing a watch's responses", 3, func() { p.responsesFor(w) }},
		{"sorting a range", 1, func() { rangeResponse(byValue, &op.Response{Pairs: pairs}, nil) }},
		{"encoding previous pairs", 1, func() { _, _ = codec.Marshal(deleted) }},
	} {
		// The scheduler sometimes resumes the goroutine that has just yielded.
		if got, want := turnsBeside(c.work), c.passes*chunks*3/4; got < want {
			t.Errorf("%s: another goroutine ran %d times, want at least %d", c.name, got, want)
		}
	}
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
