//go:build !quick

package etcdproxy

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// largeReads holds the ways of reading all values that withLargeValues has stored.
var largeReads = map[string]func(context.Context, *running, *pb.WatchCreateRequest){
	"one by one": func(ctx context.Context, p *running, _ *pb.WatchCreateRequest) {
		for i := range largeKeys {
			must(p.Range(ctx, &pb.RangeRequest{Key: fmt.Append(nil, "dir/", i)}))(p.t)
		}
	},
	"a range": func(ctx context.Context, p *running, q *pb.WatchCreateRequest) {
		must(p.Range(ctx, &pb.RangeRequest{Key: q.Key, RangeEnd: q.RangeEnd}))(p.t)
	},
	"a watch from the past": func(ctx context.Context, p *running, q *pb.WatchCreateRequest) {
		q.StartRevision -= largeKeys
		wantRevisions(p.t, p.watch(ctx, q), q.StartRevision, q.StartRevision+largeKeys-1)
	},
	"a watched deletion": func(ctx context.Context, p *running, q *pb.WatchCreateRequest) {
		stream := p.watch(ctx, q)
		must(p.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: q.Key, RangeEnd: q.RangeEnd}))(p.t)
		if got := len(must(stream.Recv())(p.t).Events); got != largeKeys {
			p.t.Errorf("the deletion arrived with %d events, want %d", got, largeKeys)
		}
	},
}

func TestLargeReadsNeitherFloodASlowDownlinkNorEndALease(t *testing.T) {
	longtest.Slow(t)
	for name, read := range largeReads {
		t.Run(name, func(t *testing.T) {
			withLargeValues(t, func(t *testing.T, l *lab, p *running, q *pb.WatchCreateRequest) {
				l.slowDownlink()
				defer p.holdLease(15)()
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
				defer cancel()
				before := l.clientBytes()
				read(ctx, p, q)
				if got := (l.clientBytes() - before) / largeValue; got < largeKeys || got >= 3*largeKeys {
					t.Errorf("the proxy fetched %d values for %d keys, want fewer than three copies of each", got, largeKeys)
				}
			})
		})
	}
}

func TestConcurrentLargeReadsDoNotFloodASlowDownlink(t *testing.T) {
	longtest.Slow(t)
	for _, readers := range []int{3, 8} {
		withLargeValues(t, func(t *testing.T, l *lab, p *running, _ *pb.WatchCreateRequest) {
			l.slowDownlink()
			before := l.clientBytes()
			var all sync.WaitGroup
			for first := range readers {
				all.Go(func() {
					for i := first; i < largeKeys; i += readers {
						if _, err := p.Range(t.Context(), &pb.RangeRequest{Key: fmt.Append(nil, "dir/", i)}); err != nil {
							t.Errorf("one of %d readers failed: %v", readers, err)
							return
						}
					}
				})
			}
			all.Wait()
			if got := (l.clientBytes() - before) / largeValue; got >= 3*largeKeys {
				t.Errorf("%d readers fetched %d values for %d keys, want fewer than three copies of each", readers, got, largeKeys)
			}
		})
	}
}

// slowDownlink makes the answers of all replicas share 500 KiB per second.
func (l *lab) slowDownlink() {
	link := testport.Link{Delay: 10 * time.Millisecond, BytesPerSecond: 500 << 10, Downlink: new(testport.Bottleneck)}
	for i := range l.Config.Nodes {
		testport.Shape(l.t, l.Addr(i), link)
	}
}
