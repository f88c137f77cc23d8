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

	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/wire"
)

func TestOnlyLargeWatchResponsesWaitForBulkWork(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		codec := bulkCodec{wire.Codec(), make(bulkWork, 1)}
		for events, waits := range map[int]bool{0: false, bulkEvents - 1: false, bulkEvents: true, 2*bulkEvents + 1: true} {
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
			close(release)
			synctest.Wait()
		}
	})
}
