//go:build !quick

package etcdproxy

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestSmallCallsOvertakeBulkWritesThatCrossTheUplinkOnce(t *testing.T) {
	longtest.Slow(t)
	for _, c := range []struct{ count, size, rate, pauseMS int }{
		{8, 1e6, 1e6, 300}, {4, 1e6, 1e5, 300}, {8, 1e6, 2e5, 2000}, {200, 2e4, 25e4, 300}, {3000, 900, 25e4, 300},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			withKeys(t, 2, func(t *testing.T, l *lab) {
				p := l.start()
				sent := func() (n int) {
					for _, traffic := range testport.ClientTraffic(t, l.Config.Nodes) {
						n += traffic.In
					}
					return n
				}
				for i := range 4 {
					testport.Shape(t, l.Addr(i), testport.Link{Delay: 20 * time.Millisecond, BytesPerSecond: c.rate})
				}
				p.want(200, "TTL", "/v3/lease/grant", `{"ID":7,"TTL":15}`)
				var done atomic.Int64
				before, began, slowest := sent(), time.Now(), time.Duration(0)
				for range c.count {
					go func() {
						defer done.Add(1)
						if _, err := p.Put(t.Context(), &pb.PutRequest{Key: []byte("k"), Value: make([]byte, c.size)}); err != nil {
							t.Error(err)
						}
					}()
				}
				for i := 0; done.Load() < int64(c.count); i++ {
					time.Sleep(time.Duration(c.pauseMS) * time.Millisecond)
					asked := time.Now()
					call := [][2]string{{"lease/keepalive", `"TTL":"15"`}, {"kv/put", "revision"}, {"kv/range", "kvs"}}[i%3]
					p.want(200, call[1], "/v3/"+call[0], `{"ID":7,"key":"cw=="}`, "Grpc-Metadata-Hasleader", "true")
					slowest = max(slowest, time.Since(asked))
				}
				total := float64(c.count * c.size)
				copies, use := float64(sent()-before)/total, total/float64(c.rate)/time.Since(began).Seconds()
				t.Logf("the slowest small call took %v; %.2f copies; %.2f of the link", slowest, copies, use)
				if slowest > 5*time.Second || copies > 1.15 || use < 0.7 {
					t.Error("want at most 5s and 1.15 copies, and at least 0.7 of the link")
				}
			})
		})
	}
}

func TestWaitingWritesTimeOutTogetherInAnOutage(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p, q := l.start(), &pb.PutRequest{Key: []byte("k"), Value: make([]byte, minWindow)}
		l.Stop()
		began := time.Now()
		var all sync.WaitGroup
		for range 5 {
			all.Go(func() { wantError(t, errorOf(p.Put(t.Context(), q)), codes.Unavailable, "timed out") })
		}
		if all.Wait(); time.Since(began) > minTimeout+time.Second {
			t.Errorf("the writes failed after %v, want %v", time.Since(began), minTimeout)
		}
	})
}
