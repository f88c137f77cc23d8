//go:build !quick

package etcdproxy

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// The links between the replicas are the bottleneck, so the calls of all proxies queue at the primary. A proxy sends
// little more than the cluster takes promptly, so it needs several to keep an upload waiting there at all times.
func TestALeaseSurvivesUploadsThroughOtherProxiesOfTheSameName(t *testing.T) {
	longtest.Slow(t)
	withKeys(t, 15, func(t *testing.T, l *lab) {
		const ttl = 10
		holder := l.start()
		uploaders := []*running{l.start(), l.start(), l.start(), l.start(), l.start()}
		for _, n := range l.Config.Nodes {
			testport.Shape(t, n.PeerAddr(), testport.Link{Delay: 5 * time.Millisecond, BytesPerSecond: 800 << 10})
		}

		ctx, cancel := context.WithTimeout(t.Context(), 3*ttl*time.Second)
		defer cancel()

		var callers sync.WaitGroup
		keepPutting := func(p *running, size int, pause time.Duration, done *atomic.Int64) {
			for wait.Sleep(ctx, pause) {
				if _, err := p.Put(t.Context(), &pb.PutRequest{Key: []byte("k"), Value: make([]byte, size)}); err != nil {
					t.Errorf("a put of %d bytes failed: %v", size, err)
					return
				}
				done.Add(1)
			}
		}

		// The holder's other callers write at different moments, so each of them takes a group ahead of the keep-alives.
		var uploads, small atomic.Int64
		release := holder.holdLease(ttl)
		for _, uploader := range slices.Repeat(uploaders, 2) {
			callers.Go(func() { keepPutting(uploader, 150<<10, time.Millisecond, &uploads) })
		}
		for i := range 30 {
			callers.Go(func() { keepPutting(holder, 8, time.Duration(100+7*i)*time.Millisecond, &small) })
		}
		callers.Wait()
		release()

		t.Logf("%d uploads and %d small puts", uploads.Load(), small.Load())
		if view := l.Status(1).GetView(); view != 0 || uploads.Load() < 8 {
			t.Errorf("the view is %d after %d uploads, want 0 after at least 8", view, uploads.Load())
		}
	})
}
