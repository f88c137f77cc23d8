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

	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

// BenchmarkRanges works on a large range, in a cluster with keys and in one node of etcd that does not sync. Traffic is
// what the caller's site receives: the proxy, or etcd's client. Each process has one thread. It fails if a light
// caller of the proxy waits more than 200 ms. Run it with -benchtime 1x.
func BenchmarkRanges(b *testing.B) {
	for _, keys := range []int{100_000, 1_000_000} {
		var reference time.Duration
		b.Run(fmt.Sprint(keys, "/etcd"), func(b *testing.B) {
			url, peer := "http://"+testport.Addr(testport.Reserve(b)), "http://"+testport.Addr(testport.Reserve(b))
			cluster.Background(b, exec.Command(cluster.Program(b, "etcd"), "--data-dir", b.TempDir(), "--unsafe-no-fsync",
				"--election-timeout", "20000", // This also extends etcd's request timeout, which the large deletion can exceed.
				"--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls", peer))
			reference = rangeBench{b, cluster.Client(b, url), keys, os.Getpid(), nil, 0}.run()
		})
		b.Run(fmt.Sprint(keys, "/pbft"), func(b *testing.B) {
			p := cluster.Start(b, cluster.Options{}).StartProxy()
			took := rangeBench{b, cluster.Client(b, p.Addr), keys, p.Cmd.Process.Pid, nil, maxLightWait}.run()
			if reference > 0 && took > 2*reference {
				b.Errorf("listing took %v, which is more than twice etcd's %v", took, reference)
			}
		})
	}
}

type rangeBench struct {
	*testing.B
	client    *clientv3.Client
	keys, pid int
	neighbour *clientv3.Client // neighbour, if not nil, uses another proxy, which has a name of its own.
	maxWait   time.Duration    // maxWait, if not 0, is how long a light caller may wait before the benchmark fails.
}

func (b rangeBench) key(i int) string { return fmt.Sprintf("dir/%028d", i) }

// run returns the time that the paged list took.
func (b rangeBench) run() time.Duration {
	b.fill()
	listing := b.measure("list", b.list)
	b.measure("last", func() {
		if r := b.get("dir/", clientv3.WithLastKey()...); string(r.Kvs[0].Key) != b.key(b.keys-1) {
			b.Fatalf("the last key is %s", r.Kvs[0].Key)
		}
	})
	b.measure("newest", func() { b.get("dir/", clientv3.WithLastRev()...) })
	b.measure("compare-alone", b.compare) // The next measurement includes the light callers' traffic.
	b.besideLightCallers("compare", b.compare)
	b.deleteWatched("delete", func() error {
		r, err := b.client.Delete(b.Context(), "dir/", clientv3.WithPrefix())
		if err == nil && int(r.Deleted) != b.keys {
			b.Errorf("the deletion returned %v", r)
		}
		return err
	})
	return listing
}

func (b rangeBench) compare() {
	r, err := b.client.Txn(b.Context()).If(clientv3.Compare(clientv3.Version("dir/"), ">", 0).WithPrefix()).
		Then(clientv3.OpPut("log", "")).Commit()
	if err != nil || !r.Succeeded {
		b.Errorf("the comparison returned %v, %v", r, err)
	}
}

// deleteWatched measures a call that deletes all keys, until a watch has received their events.
func (b rangeBench) deleteWatched(name string, call func() error) {
	deletions := cluster.Client(b, b.client.Endpoints()[0]).
		Watch(b.Context(), "dir/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	<-deletions
	b.besideLightCallers(name, func() {
		if err := call(); err != nil {
			b.Error(err)
		} else if r := <-deletions; len(r.Events) != b.keys {
			b.Errorf("the watch got %d events and the error %v", len(r.Events), r.Err())
		}
	})
}

// fill writes the keys, which take turns among the given leases.
func (b rangeBench) fill(leases ...clientv3.LeaseID) {
	if len(leases) == 0 {
		leases = append(leases, clientv3.NoLease)
	}
	const writers, perTxn = 16, 125
	var group sync.WaitGroup
	for w := range writers {
		group.Go(func() {
			for first := w * perTxn; first < b.keys && !b.Failed(); first += writers * perTxn {
				var puts []clientv3.Op
				for i := range perTxn {
					lease := clientv3.WithLease(leases[(first+i)%len(leases)])
					puts = append(puts, clientv3.OpPut(b.key(first+i), fmt.Sprintf("%064d", i), lease))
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
