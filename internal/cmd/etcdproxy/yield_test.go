package etcdproxy

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pbft-go/pbft/internal/longtest"
	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/internal/wait"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// take records a small operation that is answered after the given time.
func (s *smallOps) take(latency time.Duration) {
	entry := s.begin()
	time.Sleep(latency)
	s.end(entry, true)
}

func TestAPageWaitsOnlyForOverdueOperations(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name                    string
		roundTrip, age, latency time.Duration
		wait                    time.Duration
		short                   bool
	}{
		{"on time nearby", ms, 2 * ms, 50 * ms, 0, false},
		{"overdue nearby", ms, 20 * ms, 50 * ms, 30 * ms, true},
		{"on time at a distance", 100 * ms, 200 * ms, 250 * ms, 0, false},
		{"overdue at a distance", 100 * ms, 400 * ms, 450 * ms, 50 * ms, false},
		{"stuck", ms, 20 * ms, time.Minute, 200 * ms, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var ops smallOps
			ops.take(c.roundTrip)
			go ops.take(c.latency)
			time.Sleep(c.age)
			go ops.take(time.Second) // This one becomes overdue only after the page has begun to wait.
			began := time.Now()
			if short := new(yielder).yield(t.Context(), &ops); short != c.short || time.Since(began) != c.wait {
				t.Errorf("%s: waited %v with short = %t, want %v and %t", c.name, time.Since(began), short, c.wait, c.short)
			}
			time.Sleep(time.Hour)
		})
	}
}

func TestOverdueOperationsCannotStarveALargeResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ops smallOps
		var pages yielder
		ops.begin()
		began := time.Now()
		for range 100 {
			time.Sleep(10 * time.Millisecond)
			pages.yield(t.Context(), &ops)
		}
		if took := time.Since(began); took < 2*time.Second || took > 2200*time.Millisecond {
			t.Errorf("one second's worth of pages took %v, want between 2s and 2.2s", took)
		}
	})
}

func TestPagesBeginShortJustAfterALateOperation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ops smallOps
		ops.take(time.Millisecond)
		time.Sleep(time.Minute) // The late operation is the first of a new window.
		ops.take(100 * time.Millisecond)
		for second, want := range []bool{true, false} {
			if got := new(yielder).yield(t.Context(), &ops); got != want {
				t.Errorf("after %d s, short is %t, want %t", second, got, want)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestPagesReturnToFullSizeWhenTheLinkGetsSlower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ops smallOps
		ops.take(time.Millisecond)
		for range 110 {
			ops.take(100 * time.Millisecond)
		}
		if pages := (yielder{contended: true}); pages.yield(t.Context(), &ops) {
			t.Error("pages are still short after 11 s of slow round trips")
		}
	})
}

func TestSmallCallsNearTheClusterDoNotWaitForFullPages(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		const keys = 256
		l := &lab{Cluster: replicatest.Start(t, 4, "state_machine: etcd\nrules_version: 3\nview_change_timeout: 2"), t: t}
		p := l.start()
		for i := range keys {
			p.put(fmt.Sprint("dir/", i), strings.Repeat("x", 32<<10))
		}
		// One copy of a full page occupies the link for 100 ms.
		link := testport.Link{Delay: time.Millisecond, BytesPerSecond: 10 << 20, Downlink: new(testport.Bottleneck)}
		for i := range l.Config.Nodes {
			testport.Shape(t, l.Addr(i), link)
		}
		ctx, done := context.WithCancel(t.Context())
		go func() {
			defer done()
			r, err := p.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("dir/"), RangeEnd: []byte("dir0"), PrevKv: true})
			if len(r.GetPrevKvs()) != keys {
				t.Errorf("the deletion returned %d pairs and the error %v", len(r.GetPrevKvs()), err)
			}
		}()
		var slow []time.Duration
		for wait.Sleep(ctx, 5*time.Millisecond) {
			began := time.Now()
			if p.put("small", ""); time.Since(began) > 80*time.Millisecond {
				slow = append(slow, time.Since(began))
			}
		}
		if len(slow) > 2 {
			t.Errorf("puts took %v, want at most two of them to wait for a full page", slow)
		}
	})
}
