//go:build !quick

package integration_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// A burst is a crowd of readers that each read one large, unchanging value twice.
type burst struct {
	clients, readers int
	streams          pbftclient.Streams
	size, mbit       int
	oneDownlink      bool    // oneDownlink makes all replicas share the link.
	copies           float64 // copies is how often a result may be sent, on average.
}

func (b burst) run(t *testing.T) {
	c := replicatest.Start(t, 4, "state_machine: kv\n")
	o := pbftclient.FromConfig(c.Config)
	o.Streams = b.streams
	clients := make([]*pbftclient.Client, b.clients)
	for i := range clients {
		clients[i] = dialWith(t, o)
	}
	value := strings.Repeat("v", b.size)
	delaysOf(t, time.Second, clients[0].Submit, "put k "+value)

	link := testport.Link{Delay: time.Millisecond, BytesPerSecond: b.mbit * 125_000}
	if b.oneDownlink {
		link.Downlink = new(testport.Bottleneck)
	}
	for i := range 4 {
		testport.Shape(t, c.Addr(i), link)
	}
	sent := func() (n int) {
		for _, traffic := range testport.ClientTraffic(t, c.Config.Nodes) {
			n += traffic.Out
		}
		return n
	}
	for range 3 { // The clients choose their streams.
		for _, k := range clients {
			_, _ = k.Read(deadline(t), []byte("get nothing"))
		}
		time.Sleep(300 * time.Millisecond)
	}

	before, began := sent(), time.Now()
	var readers sync.WaitGroup
	for i := range b.readers {
		readers.Go(func() {
			for range 2 {
				r, err := clients[i%len(clients)].Read(deadline(t), []byte("get k"))
				if err != nil || string(r.Value) != value || r.N != 0 {
					t.Errorf("got %.40q from batch %d and %v, want the value without ordering", r.Value, r.N, err)
				}
			}
		})
	}
	readers.Wait()
	took := time.Since(began)
	time.Sleep(20 * time.Second) // Copies that nobody needs still cross the link.

	useful := float64(2 * b.readers * b.size)
	t.Logf("%.2f copies in %v", float64(sent()-before)/useful, took)
	if copies := float64(sent()-before) / useful; copies > b.copies {
		t.Errorf("each result was sent %.2f times, want at most %.2f", copies, b.copies)
	}
	if share := useful / took.Seconds() / float64(link.BytesPerSecond); share < 0.9 && b.copies < 2 {
		t.Errorf("the results filled %.2f of one link, want at least 0.9", share)
	}
}

func dialWith(t *testing.T, o pbftclient.Options) *pbftclient.Client {
	k, err := pbftclient.New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = k.Close() })
	return k
}

func TestConcurrentReadsFetchEachResultOnce(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, burst{clients: 1, readers: 8, size: 256 * kib, mbit: 100, copies: 1.05}.run)
}

func TestBurstsOfLargeReadsWaitTheirTurn(t *testing.T) {
	longtest.Slow(t)
	const one = pbftclient.OneStream
	for name, b := range map[string]burst{ //maporder: each for itself
		"a full outbox": {clients: 1, readers: 48, size: 1000 * kib, mbit: 1000, oneDownlink: true, copies: 1.05},
		"a long queue":  {clients: 1, readers: 300, size: 64 * kib, mbit: 30, copies: 1.05},
		"a slow link":   {clients: 1, readers: 24, size: 256 * kib, mbit: 8, oneDownlink: true, copies: 1.05},
		"one stream":    {clients: 1, readers: 48, size: 1000 * kib, mbit: 1000, streams: one, copies: 1.05},
		"a crowd":       {clients: 32, readers: 32, size: 256 * kib, mbit: 50, streams: one, copies: 2},
	} {
		t.Run(name, func(t *testing.T) { testport.Simulate(t, b.run) })
	}
}

func TestACrowdReadsAKeyThatIsWrittenWithoutPause(t *testing.T) {
	longtest.Slow(t)
	for _, keys := range []bool{false, true} {
		t.Run(fmt.Sprint("keys=", keys), func(t *testing.T) {
			testport.Simulate(t, func(t *testing.T) { readHotKey(t, keys, longtest.Pick(30, 200)) })
		})
	}
}

func readHotKey(t *testing.T, keys bool, crowd int) {
	newKV := func() statemachine.StateMachine { return new(kv.WithPast) }
	c := replicatest.StartApp(t, newKV, replicatest.Options{Keys: keys})
	writer := c.Client("writer")
	clients := make([]*pbftclient.Client, crowd)
	for i := range clients {
		clients[i] = c.Client(fmt.Sprint("reader/", i))
	}
	delaysOf(t, time.Second, writer.Submit, "put k 000000")
	for i := range 4 { // Each replica gets a read at a different time, and so in a different state.
		testport.Shape(t, c.Addr(i), testport.Link{Delay: time.Duration(1+i) * time.Millisecond})
	}

	var written atomic.Int64
	var writing, reading sync.WaitGroup
	defer writing.Wait()
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	writing.Go(func() {
		for i := int64(1); ctx.Err() == nil; i++ {
			if _, err := writer.Submit(ctx, fmt.Appendf(nil, "put k %06d", i)); err == nil {
				written.Store(i)
			}
		}
	})

	for i, k := range clients {
		reading.Go(func() {
			for range 8 {
				time.Sleep(100*time.Millisecond + time.Duration(i)*37*time.Microsecond)
				least, began := fmt.Sprintf("%06d", written.Load()), time.Now()
				r, err := k.Read(ctx, []byte("get k"))
				if took := time.Since(began); err != nil || len(r.Value) != 6 || string(r.Value) < least || took > 2*time.Second {
					t.Errorf("got %q and %v after %v, want at least %s within 2s", r.Value, err, took, least)
				}
			}
		})
	}
	reading.Wait()
}

func TestAClientReturnsToOneStreamAfterAReadThatNeededAll(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		k := dialFronts(t, replicatest.Start(t, 4, "state_machine: kv"), pbftclient.OneStream)
		put := func() {
			k.put()
			time.Sleep(time.Second)
		}
		k.await(1, put)

		if _, err := k.ReadLatest(deadline(t), []byte("get k")); err != nil || k.streams() < 3 {
			t.Fatalf("ReadLatest returned %v with %d streams, want a result from a quorum of them", err, k.streams())
		}
		began := time.Now()
		k.await(1, put)
		if took := time.Since(began); took > 20*time.Second {
			t.Errorf("the client kept all streams for %v", took)
		}
	})
}
