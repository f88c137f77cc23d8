//go:build linux

package diff

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

// BenchmarkWatchesAndLeases reports the time and traffic of each phase, for a cluster and for one member of etcd. The
// traffic is all that crosses the loopback interface, so the machine must be idle. Run it with -benchtime 1x.
func BenchmarkWatchesAndLeases(b *testing.B) {
	reference, peer := "http://"+testport.Addr(testport.Reserve(b)), "http://"+testport.Addr(testport.Reserve(b))
	cluster.Background(b, exec.Command(cluster.Program(b, "etcd"), "--data-dir", b.TempDir(),
		"--listen-client-urls", reference, "--advertise-client-urls", reference,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer))
	proxy := cluster.Start(b, cluster.Options{}).StartProxy()
	for _, side := range [][2]string{{"etcd", reference}, {"pbft", proxy.Addr}} {
		for _, n := range []int{1000, 10_000} {
			b.Run(fmt.Sprint(side[0], "/", n), func(b *testing.B) { watchAndRenew(b, cluster.Client(b, side[1]), n) })
		}
	}
}

func watchAndRenew(b *testing.B, c *clientv3.Client, n int) {
	ctx, watches := b.Context(), make([]clientv3.WatchChan, n)
	key := func(i int) string { return fmt.Sprintf("service/%05d", i) }
	phase := func(name string, count, callers int, call func(i int) error) {
		began, before := time.Now(), bytesOnLoopback(b)
		var all sync.WaitGroup
		for first := range callers {
			all.Go(func() {
				for i := first; i < count && !b.Failed(); i += callers {
					if err := call(i); err != nil {
						b.Errorf("%s %d: %v", name, i, err)
					}
				}
			})
		}
		all.Wait()
		b.ReportMetric(time.Since(began).Seconds()*1000, name+"-ms")
		b.ReportMetric((bytesOnLoopback(b)-before)/1000, name+"-kB")
	}
	await := func(i, events int, err error) error {
		if err != nil {
			return err
		}
		if r, open := <-watches[i]; !open || r.Canceled || len(r.Events) != events {
			return fmt.Errorf("the watch sent %v, want %d events", r, events)
		}
		return nil
	}
	put := func(i int) error {
		_, err := c.Put(ctx, key(i), "up", clientv3.WithLease(clientv3.LeaseID(i+1)))
		return await(i, 1, err)
	}
	cluster.Await(b, func() error { return c.Sync(ctx) })
	leases := pb.NewLeaseClient(c.ActiveConnection())
	phase("watch", n, 1, func(i int) error {
		watches[i] = c.Watch(ctx, key(i), clientv3.WithCreatedNotify())
		return await(i, 0, nil)
	})
	phase("grant", n, 100, func(i int) error {
		_, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: int64(i + 1), TTL: 600})
		return err
	})
	phase("put", n, 100, put)
	phase("100events", 100, 1, put) // This should not depend on n.
	phase("renew", n, 100, func(i int) error {
		_, err := c.KeepAliveOnce(ctx, clientv3.LeaseID(i+1))
		return err
	})
	phase("revoke", n, 100, func(i int) error {
		_, err := c.Revoke(ctx, clientv3.LeaseID(i+1))
		return await(i, 1, err)
	})
}

func bytesOnLoopback(b *testing.B) (n float64) {
	table, _ := os.ReadFile("/proc/net/dev")
	_, row, _ := strings.Cut(string(table), " lo:")
	if _, err := fmt.Sscan(row, &n); err != nil {
		b.Fatalf("/proc/net/dev has no loopback interface: %v", err)
	}
	return n
}
