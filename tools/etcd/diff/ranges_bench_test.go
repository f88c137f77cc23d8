//go:build linux

package diff

import (
	"fmt"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

// BenchmarkRanges works on a large range, first in etcd and then in a cluster with keys. Traffic is what the caller's
// site receives: the proxy, or etcd's client. Each process has one thread. It fails if listing takes twice as long as
// on etcd, or if the deletion breaks the promise that BenchmarkDeletions checks. Run it with -benchtime 1x.
func BenchmarkRanges(b *testing.B) {
	for _, keys := range []int{100_000, 1_000_000} {
		var etcdListing, etcdPause time.Duration
		b.Run(fmt.Sprint(keys, "/etcd"), func(b *testing.B) { etcdListing, etcdPause = onEtcd(b, keys, false).run() })
		b.Run(fmt.Sprint(keys, "/pbft"), func(b *testing.B) {
			listing, pause := onCluster(b, cluster.Start(b, cluster.Options{}), keys).run()
			checkPause(b, pause, etcdPause)
			if listing > 2*etcdListing {
				b.Errorf("listing took %v, which is more than twice etcd's %v", listing, etcdListing)
			}
		})
	}
}

type rangeBench struct {
	*testing.B
	client    *clientv3.Client
	keys, pid int
	// proxies holds the address of client's proxy, and that of another one with a name of its own. It is nil for etcd.
	proxies []string
}

// onEtcd starts one member of etcd, which does not sync. It has one thread, unless defaultThreads is set.
func onEtcd(b *testing.B, keys int, defaultThreads bool) rangeBench {
	url, peer := "http://"+testport.Addr(testport.Reserve(b)), "http://"+testport.Addr(testport.Reserve(b))
	cmd := exec.Command(cluster.Program(b, "etcd"), "--data-dir", b.TempDir(), "--unsafe-no-fsync",
		"--election-timeout", "20000", // This also extends etcd's request timeout, which the large deletion can exceed.
		"--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls", peer)
	if defaultThreads {
		cmd.Env = []string{"GOMAXPROCS="}
	}
	cluster.Background(b, cmd)
	return rangeBench{B: b, client: cluster.Client(b, url), keys: keys, pid: os.Getpid()}
}

func onCluster(b *testing.B, c *cluster.Cluster, keys int) rangeBench {
	p, other := c.StartProxy(), c.StartProxyAs("neighbour")
	return rangeBench{b, cluster.Client(b, p.Addr), keys, p.Cmd.Process.Pid, []string{p.Addr, other.Addr}}
}

func (b rangeBench) key(i int) string { return fmt.Sprintf("dir/%028d", i) }

// run returns the time that the paged list took, and the longest wait of a light caller during the deletion.
func (b rangeBench) run() (listing, pause time.Duration) {
	b.fill(clientv3.NoLease)
	listing = b.measure("list", b.list)
	b.measure("last", func() {
		if r := b.get("dir/", clientv3.WithLastKey()...); string(r.Kvs[0].Key) != b.key(b.keys-1) {
			b.Fatalf("the last key is %s", r.Kvs[0].Key)
		}
	})
	b.measure("newest", func() { b.get("dir/", clientv3.WithLastRev()...) })
	b.measure("compare-alone", b.compare) // The next measurement includes the light callers' traffic.
	b.besideLightCallers("compare", b.compare)
	return listing, b.deleteWatched(b.deleteRange)
}

func (b rangeBench) compare() {
	r, err := b.client.Txn(b.Context()).If(clientv3.Compare(clientv3.Version("dir/"), ">", 0).WithPrefix()).
		Then(clientv3.OpPut("log", "")).Commit()
	if err != nil || !r.Succeeded {
		b.Errorf("the comparison returned %v, %v", r, err)
	}
}

// fill writes the keys with the given lease.
func (b rangeBench) fill(lease clientv3.LeaseID) {
	const writers, perTxn = 16, 125
	var group sync.WaitGroup
	for w := range writers {
		group.Go(func() {
			for first := w * perTxn; first < b.keys && !b.Failed(); first += writers * perTxn {
				var puts []clientv3.Op
				for i := range perTxn {
					puts = append(puts, clientv3.OpPut(b.key(first+i), fmt.Sprintf("%064d", i), clientv3.WithLease(lease)))
				}
				if _, err := b.client.Txn(b.Context()).Then(puts...).Commit(); err != nil {
					b.Error(err)
				}
			}
		})
	}
	group.Wait()
}

func (b rangeBench) get(key string, options ...clientv3.OpOption) *clientv3.GetResponse {
	r, err := b.client.Get(b.Context(), key, options...)
	if err != nil {
		b.Fatal(err)
	}
	return r
}

// list reads all keys at a revision that is no longer the latest, as Kubernetes does.
func (b rangeBench) list() {
	changed, err := b.client.Put(b.Context(), b.key(b.keys-2), "")
	if err != nil {
		b.Fatal(err)
	}
	for i := 0; i < b.keys; i += 500 {
		r := b.get(b.key(i), clientv3.WithRange("dir0"), clientv3.WithLimit(500), clientv3.WithRev(changed.Header.Revision-1))
		if len(r.Kvs) != 500 || int(r.Count) != b.keys-i {
			b.Fatalf("the page at key %d has %d pairs and the count %d", i, len(r.Kvs), r.Count)
		}
	}
}

func (b rangeBench) measure(name string, work func()) time.Duration {
	received := func() (n float64) {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", b.pid)) // Sscanf then fails.
		if _, err := fmt.Sscanf(string(text), "rchar: %f", &n); err != nil {
			b.Errorf("reading the traffic of process %d: %v", b.pid, err)
		}
		return n
	}
	before, began := received(), time.Now()
	work()
	took := time.Since(began)
	b.ReportMetric(took.Seconds()*1000, name+"-ms")
	b.ReportMetric((received()-before)/1000, name+"-kB")
	return took
}
