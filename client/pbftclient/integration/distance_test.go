//go:build !quick

package integration_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/pbftkv"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// delaysOf makes a call that must succeed, and returns how many one-way delays of d it takes.
func delaysOf(
	t *testing.T, d time.Duration, call func(context.Context, []byte) (pbftclient.Result, error), op string,
) float64 {
	t.Helper()
	began := time.Now()
	if _, err := call(deadline(t), []byte(op)); err != nil {
		t.Fatal(err)
	}
	return float64(time.Since(began)) / float64(d)
}

func TestADistantClientKeepsAllStreamsAndSendsNothingTwice(t *testing.T) {
	t.Parallel()
	for _, d := range []time.Duration{25 * time.Millisecond, 500 * time.Millisecond} {
		t.Run(d.String(), func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) {
				c := replicatest.StartSigned(t, 4, "state_machine: kv")
				testport.Spread(t, c.Config.Nodes, d)
				for range 16 { // with this many clients, the primary recommends one stream
					join(t, c, request.AdminClient, c.Admin)
				}
				k := join(t, c, request.AdminClient, c.Admin)
				if got := delaysOf(t, d, k.Read, "get k"); got > 8.2 {
					t.Errorf("the first read took %.1f delays, want 8", got)
				}
				delaysOf(t, d, k.Submit, "put k v")
				before := testport.ClientTraffic(t, c.Config.Nodes)
				for i := range 3 {
					write := delaysOf(t, d, k.Submit, "put k "+strings.Repeat("v", 20*kib))
					if read := delaysOf(t, d, k.Read, "get other"); write > 5.3 || read > 2.1 {
						t.Errorf("round %d: the write took %.1f delays and the read %.1f, want 5 and 2", i, write, read)
					}
				}
				if got := testport.ClientTraffic(t, c.Config.Nodes)[1].In - before[1].In; got > 10*kib {
					t.Errorf("a backup received %d bytes from clients, want at most 10 KiB", got)
				}
			})
		})
	}
}

func TestTheStoresFirstPutTakesNoLongerThanAnyFirstWrite(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const d = 50 * time.Millisecond

		// Each client has a cluster of its own, in which no other has used its ids.
		open := func(service bool) *pbftclient.Client {
			c := replicatest.StartSigned(t, 4, "state_machine: kv")
			testport.Spread(t, c.Config.Nodes, d)
			time.Sleep(5 * time.Second) // The replicas measure the distance.

			o := pbftclient.FromConfig(c.Config)
			o.Key, o.ClientID, o.Service = c.Admin, request.AdminClient, service
			k, err := pbftclient.New(o)
			check(t, err)
			t.Cleanup(func() { _ = k.Close() })
			return k
		}

		for _, service := range []bool{false, true} {
			want := delaysOf(t, d, open(service).Submit, "put k v")
			store := pbftkv.New(open(service))
			put := func(ctx context.Context, value []byte) (pbftclient.Result, error) {
				return pbftclient.Result{}, store.Put(ctx, "k", value)
			}
			if got := delaysOf(t, d, put, "v"); got > want+0.5 {
				t.Errorf("with Service %t, the first Put took %.1f delays, but the first Submit only %.1f", service, got, want)
			}
		}
	})
}

func TestReadsGoToTheNearestQuorum(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const d = 100 * time.Millisecond
		for far := range 4 {
			c, asked := startFakes(t, 4), 0
			for _, f := range c.replicas {
				testport.Shape(t, f.addr, testport.Link{Delay: d})
			}
			testport.Shape(t, c.replicas[far].addr, testport.Link{Delay: d * 5 / 4})
			c.replicas[far].read = func(*wire.ReadAnswer) bool { asked++; return true }
			k := c.client(func(o *pbftclient.Options) { o.Retry = 0 })
			c.connected()
			for range 5 {
				if got := delaysOf(t, d, k.Read, "x"); got > 2 {
					t.Errorf("replica %d is far: a read took %.1f delays, want 2", far, got)
				}
			}
			c.do(func() {
				if asked > 0 {
					t.Errorf("the distant replica %d was asked %d times, want 0", far, asked)
				}
				c.replicas[(far+1)%4].read = noAnswer
			})
			hedged, next := delaysOf(t, d, k.Read, "x"), delaysOf(t, d, k.Read, "x")
			if hedged > 6.5 || next > 2.5 || c.executed() > 0 {
				t.Errorf("with a silent replica, reads took %.1f and %.1f delays, and %d were ordered; want at most 6.5, 2.5 and 0",
					hedged, next, c.executed())
			}
		}
	})
}

func TestOneSlowReplicaDoesNotStretchTheTimeouts(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startFakes(t, 4)
		testport.Shape(t, c.replicas[3].addr, testport.Link{Delay: time.Second})
		k := c.client(func(o *pbftclient.Options) { o.Retry = 0 })
		c.connected()
		c.do(func() { c.replicas[0].ignore = true })
		if took := timed(flood(t, k, 1, 10)); took > noticed {
			t.Errorf("the request took %v, want at most %v", took, noticed)
		}
	})
}

func TestADistantProgramContinuesAboveTheNumbersOfItsPredecessor(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const used = 1 << 52 // far above the numbers that come from the clock
		c := startFakes(t, 4)
		for _, f := range c.replicas {
			f.tells = func(uint64) uint64 { return used }
			testport.Shape(t, f.addr, testport.Link{Delay: 500 * time.Millisecond})
		}
		k := c.client(func(o *pbftclient.Options) { o.Retry, o.ClientID = 0, "successor" })
		if r := submit(t, k, "x"); r.Number < used {
			t.Errorf("the first request has number %d, want at least %d", r.Number, uint64(used))
		}
	})
}

func TestAReplicaReadsForItsCallerAtAnyDistance(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartSigned(t, 4, "state_machine: kv")
		delaysOf(t, time.Second, join(t, c, request.AdminClient, c.Admin).Submit, "put k v")
		service := pbftv1.NewReadServiceClient(c.Conn(1))
		read := func(ctx context.Context, op []byte) (pbftclient.Result, error) {
			r, err := service.Read(ctx, &pbftv1.ReadRequest{Op: op})
			if err == nil && string(r.GetResult()) != "v" {
				err = fmt.Errorf("the result is %q, want v", r.GetResult())
			}
			return pbftclient.Result{}, err
		}
		for _, d := range []time.Duration{160 * time.Millisecond, time.Millisecond, 800 * time.Millisecond} {
			testport.Spread(t, c.Config.Nodes, d)
			delaysOf(t, d, read, "get k") // the replica may have to notice the new distance
			if got := delaysOf(t, d, read, "get k"); got > 4.2 && d > time.Millisecond {
				t.Errorf("with a delay of %v a read took %.1f delays, want 4", d, got)
			}
		}
	})
}

func TestADistantReadWaitsForTheBatchesInFlight(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		const d = 400 * time.Millisecond
		c := replicatest.Start(t, 4, "state_machine: kv")
		testport.Spread(t, c.Config.Nodes, d)
		time.Sleep(5 * time.Second) // the replicas measure the new distance
		k, err := pbftclient.New(pbftclient.FromConfig(c.Config))
		if err != nil {
			t.Fatal(err)
		}
		defer k.Close()
		delaysOf(t, d, k.Submit, "put k v")
		wait := flood(t, k, 1, 10)
		defer wait()
		time.Sleep(2*d + d/10) // the read arrives just after the replicas have prepared the write
		if _, ok, err := k.TryRead(deadline(t), []byte("get k")); !ok {
			t.Errorf("the read had to be ordered (error: %v)", err)
		}
	})
}
