//go:build linux

package diff

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

// maxLightWait is the longest that work on a large range may hold up a small call.
const maxLightWait = 200 * time.Millisecond

// lightCallers make small calls until done is set, and record the longest of each kind.
type lightCallers struct {
	rangeBench
	done    atomic.Bool
	group   sync.WaitGroup
	mu      sync.Mutex
	longest map[string]time.Duration
}

// besideLightCallers is like measure, but also reports the longest put, get and transaction of other callers of the
// same endpoint, and the longest wait for the event of a put. If there is a neighbour, it reports its longest put too.
func (b rangeBench) besideLightCallers(name string, work func()) {
	// The callers stand for other programs, which do not stall while this one collects the garbage of a million events.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	b.client = cluster.Client(b, b.client.Endpoints()[0])
	events := b.client.Watch(ctx, "light", clientv3.WithCreatedNotify())
	<-events
	c := lightCallers{rangeBench: b, longest: map[string]time.Duration{}}
	disk := c.probeDisk()
	c.repeat(5*time.Millisecond, func() {
		if c.call("put", b.client, clientv3.OpPut("light", "")) {
			defer c.record("event", time.Now())
			<-events
		}
	})
	c.repeat(20*time.Millisecond, func() { c.call("get", b.client, clientv3.OpGet("light")) })
	for i := range 16 {
		key := fmt.Sprint("light/", i)
		update := clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(clientv3.Version(key), ">", -1)},
			[]clientv3.Op{clientv3.OpPut(key, "")}, nil)
		c.repeat(50*time.Millisecond, func() { c.call("txn", b.client, update) })
	}
	for _, relation := range []string{">", "<"} { // These are Kubernetes' updates, without and with a conflict.
		const key = "light/object"
		update := clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(key), relation, -1)},
			[]clientv3.Op{clientv3.OpPut(key, string(make([]byte, 512)))}, []clientv3.Op{clientv3.OpGet(key)})
		c.repeat(50*time.Millisecond, func() { c.call("update", b.client, update) })
	}
	if b.neighbour != nil {
		c.repeat(20*time.Millisecond, func() { c.call("neighbour", b.neighbour, clientv3.OpPut("light/neighbour", "")) })
	}
	b.measure(name, work)
	time.Sleep(time.Second) // The work may have left some for later.
	c.done.Store(true)
	c.group.Wait()
	b.ReportMetric(disk.Seconds()*1000, name+"-disk-ms")
	for kind, d := range c.longest {
		b.ReportMetric(d.Seconds()*1000, name+"-"+kind+"-ms")
		if b.maxWait > 0 && d > b.maxWait {
			b.Errorf("%s: the longest wait of kind %q was %v, want at most %v; a plain write to the disk took up to %v",
				name, kind, d, b.maxWait, *disk)
		}
	}
}

// probeDisk times small synchronous writes to the replicas' disk, to tell a slow disk from a slow replica. It returns
// the longest time, which may be read once the callers have stopped.
func (c *lightCallers) probeDisk() *time.Duration {
	f, err := os.OpenFile(filepath.Join(c.TempDir(), "probe"), os.O_CREATE|os.O_WRONLY|syscall.O_DSYNC, 0o600)
	if err != nil {
		c.Fatal(err)
	}
	c.Cleanup(func() { _ = f.Close() })
	longest, block := new(time.Duration), make([]byte, 4096)
	c.repeat(20*time.Millisecond, func() {
		began := time.Now()
		if _, err := f.WriteAt(block, 0); err != nil {
			c.Error(err)
		}
		*longest = max(*longest, time.Since(began))
	})
	return longest
}

func (c *lightCallers) repeat(pause time.Duration, f func()) {
	c.group.Go(func() {
		for ; !c.done.Load(); time.Sleep(pause) {
			f()
		}
	})
}

func (c *lightCallers) call(kind string, client *clientv3.Client, o clientv3.Op) bool {
	defer c.record(kind, time.Now())
	_, err := client.Do(c.Context(), o)
	if err != nil {
		c.Errorf("%s: %v", kind, err)
	}
	return err == nil
}

func (c *lightCallers) record(kind string, began time.Time) {
	took := time.Since(began)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.longest[kind] = max(c.longest[kind], took)
}
