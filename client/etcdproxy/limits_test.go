//go:build !quick

package etcdproxy

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

func TestStreamsBeyondTheLimitAreRefusedUntilOneEnds(t *testing.T) {
	longtest.Slow(t)
	withoutKeys(t, func(t *testing.T, l *lab) {
		p := l.start()
		for range maxCalls - 1 {
			must(pb.NewWatchClient(p.conn).Watch(t.Context()))(t)
		}
		last, end := context.WithCancel(t.Context())
		defer end()
		p.watch(last, &pb.WatchCreateRequest{Key: []byte("k")})
		synctest.Wait()
		excess := must(pb.NewWatchClient(p.conn).Watch(t.Context()))(t)
		wantError(t, errorOf(excess.Recv()), codes.ResourceExhausted, "etcdserver: too many requests")
		p.put("k", "calls have a limit of their own")
		p.want(200, `"ID":"7"`, "/v3/lease/keepalive", `{"ID":7}`)
		end()
		time.Sleep(time.Second)
		p.watch(t.Context(), &pb.WatchCreateRequest{Key: []byte("k")})
	})
}

func TestWatchesBeyondTheMemoryLimitAreRefusedUntilOneIsCancelled(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		const keyBytes = 1 << 20
		q := &pb.WatchCreateRequest{Key: bytes.Repeat([]byte("k"), keyBytes-watchOverhead)}
		stream := l.start().watch(t.Context(), q)
		exchange := func(r *pb.WatchRequest) *pb.WatchResponse {
			must(0, stream.Send(r))(t)
			return must(stream.Recv())(t)
		}
		for i := 1; i < maxWatchBytes/keyBytes; i++ {
			if r := exchange(create(q)); r.Canceled {
				t.Fatalf("watch %d is within the limit, but was refused: %s", i, r.CancelReason)
			}
		}
		if r := exchange(create(q)); !r.Canceled || r.CancelReason != reasonTooMany {
			t.Fatalf("the watch beyond the limit got %v, want a refusal that names the limit", r)
		}
		exchange(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{}}})
		if r := exchange(create(q)); r.Canceled {
			t.Errorf("a watch was refused after another had been cancelled: %s", r.CancelReason)
		}
	})
}
