//go:build linux

package diff

import (
	"context"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
)

// lightCallers make small calls until done is set, and record the longest of each kind.
type lightCallers struct {
	*testing.B
	done    atomic.Bool
	group   sync.WaitGroup
	mu      sync.Mutex
	longest map[string]time.Duration
}

// besideLightCallers is like measure, but returns the longest wait of other callers. They grant leases, and put, get,
// update and watch single keys through the same endpoint. They also put through any other proxy.
func (b rangeBench) besideLightCallers(name string, work func()) (longest time.Duration) {
	// The callers stand for other programs, which do not stall while this one collects the garbage of a million events.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	client := cluster.Client(b, b.client.Endpoints()[0])
	events := client.Watch(ctx, "light", clientv3.WithCreatedNotify())
	<-events
	c := lightCallers{B: b.B, longest: map[string]time.Duration{}}
	c.repeat(func() {
		if c.call("put", client, clientv3.OpPut("light", "")) {
			defer c.record("event", time.Now())
			<-events
		}
	})
	c.repeat(func() { c.call("get", client, clientv3.OpGet("light")) })
	const object = "light/object" // It is updated as Kubernetes would do it.
	update := clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(object), ">", -1)},
		[]clientv3.Op{clientv3.OpPut(object, string(make([]byte, 512)))}, []clientv3.Op{clientv3.OpGet(object)})
	c.repeat(func() { c.call("update", client, update) })
	c.repeat(func() { // Unlike the other calls, a grant does not overtake when its name has to rest.
		defer c.record("grant", time.Now())
		if _, err := client.Grant(ctx, shortTTL); err != nil {
			c.Errorf("grant: %v", err)
		}
	})
	if len(b.proxies) > 1 {
		neighbour := cluster.Client(b, b.proxies[1])
		c.repeat(func() { c.call("neighbour", neighbour, clientv3.OpPut("light/neighbour", "")) })
	}
	b.measure(name, work)
	time.Sleep(shortTTL * time.Second) // The work may still cause a pause, or the end of a lease.
	c.done.Store(true)
	c.group.Wait()
	for kind, d := range c.longest {
		b.ReportMetric(d.Seconds()*1000, name+"-"+kind+"-ms")
		longest = max(longest, d)
	}
	return longest
}

func (c *lightCallers) repeat(f func()) {
	c.group.Go(func() {
		for ; !c.done.Load(); time.Sleep(20 * time.Millisecond) {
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
