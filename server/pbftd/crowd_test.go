//go:build !quick

package pbftd_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// startSleepers starts a cluster with keys in simulated time, whose operations take as long as they say.
func startSleepers(t *testing.T, settings map[string]string) *replicatest.Cluster {
	return replicatest.StartApp(t, func() statemachine.StateMachine { return spinner{sleeps: true} },
		replicatest.Options{Keys: true, Settings: settings})
}

// A crowd is a number of names, each of which makes one call at a time.
type crowd []*pbftclient.Client

type call = func(*pbftclient.Client, context.Context, []byte) (pbftclient.Result, error)

// gather returns a crowd whose clients have had time to settle on one stream each.
func gather(t *testing.T, c *replicatest.Cluster, size int) (all crowd) {
	for i := range size {
		all = append(all, c.Client(fmt.Sprint("name", i)))
	}
	all.run(t, (*pbftclient.Client).Submit, 5*time.Millisecond, 15)
	return all
}

// run has each client make a number of calls of the given cost. It returns the share of the time that went into them,
// and how many were ordered.
func (all crowd) run(t *testing.T, do call, cost time.Duration, calls int) (useful float64, ordered int64) {
	began := time.Now()
	var wg sync.WaitGroup
	var count atomic.Int64
	for _, client := range all {
		wg.Go(func() {
			for range calls {
				if r, err := do(client, t.Context(), []byte(cost.String())); err != nil {
					t.Error(err)
				} else if r.N > 0 {
					count.Add(1)
				}
			}
		})
	}
	wg.Wait()
	return float64(len(all)*calls) * cost.Seconds() / time.Since(began).Seconds(), count.Load()
}

func connections(t *testing.T, c *replicatest.Cluster) (total int) {
	for _, traffic := range testport.ClientTraffic(t, c.Config.Nodes) {
		total += traffic.Connections
	}
	return total
}

// A client cannot tell the first answer that takes longer than client_retry from a lost one, but must learn from it.
func TestACrowdThatSuddenlyOverloadsTheClusterQueues(t *testing.T) {
	longtest.Slow(t)
	const size = 20
	for _, latency := range []time.Duration{800 * time.Millisecond, 1600 * time.Millisecond, 5 * time.Second} {
		testport.Simulate(t, func(t *testing.T) {
			c := startSleepers(t, nil)
			all := gather(t, c, size)

			before := connections(t, c)
			useful, _ := all.run(t, (*pbftclient.Client).Submit, latency/size, 15)
			opened := connections(t, c) - before
			view := c.Status(1).GetView()

			t.Logf("at %v: %d connections, %.2f of the capacity, view %d", latency, opened, useful, view)
			if opened > 0 || useful < 0.9 || view > 0 {
				t.Error("want no new connections, at least 0.9, and view 0")
			}

			// By now, the clients have no reason to send the backups more than their pings.
			before = testport.ClientTraffic(t, c.Config.Nodes)[2].In
			all.run(t, (*pbftclient.Client).Submit, latency/size, 10)
			if perCall := (testport.ClientTraffic(t, c.Config.Nodes)[2].In - before) / (10 * size); perCall > 100 {
				t.Errorf("at %v: a backup received %d bytes from clients per call, want at most 100", latency, perCall)
			}
		})
	}
}

func TestAnOverloadingCrowdMovesToTheNextPrimaryOnce(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		const size = 40
		c := startSleepers(t, nil)
		all := gather(t, c, size)

		before := testport.ClientTraffic(t, c.Config.Nodes)[2].Connections
		time.AfterFunc(3*time.Second, func() { c.StopReplica(0) })
		useful, _ := all.run(t, (*pbftclient.Client).Submit, 20*time.Millisecond, 25)
		opened := testport.ClientTraffic(t, c.Config.Nodes)[2].Connections - before
		view := c.Status(1).GetView()

		t.Logf("%d connections to a backup, %.2f of the capacity, view %d", opened, useful, view)
		if opened > 0 || useful < 0.8 || view != 1 {
			t.Error("want no new connections, at least 0.8, and view 1")
		}
	})
}

func TestReadsThatQueueEverywhereAreNotOrdered(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		c := startSleepers(t, nil)
		reader := crowd{c.Client("reader")}
		if _, ordered := reader.run(t, (*pbftclient.Client).Read, 1500*time.Millisecond, 5); ordered > 0 {
			t.Errorf("%d of 5 reads were ordered, want none", ordered)
		}
	})
}

// A follower counts what it has received of the log.
type follower struct{ pages, entries atomic.Int64 }

func follow(t *testing.T, c *pbftclient.Client, from uint64) *follower {
	in := &pbftv1.FollowRequest{From: &pbftv1.FeedPosition{Batch: from}}
	stream := must(pbftv1.NewFollowServiceClient(c.ReplicaConn(0)).Follow(t.Context(), in))

	f := new(follower)
	go func() {
		for page, err := stream.Recv(); err == nil; page, err = stream.Recv() {
			f.pages.Add(1)
			f.entries.Add(int64(len(page.GetEntries())))
		}
	}()
	return f
}

func TestManyFollowersGetFewerPagesWhileAFewStayPrompt(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		const writes = 100
		c := startSleepers(t, nil)
		writer, other := c.Client("writer"), c.Client("other")
		from := must(writer.Submit(t.Context(), []byte("0"))).N + 1

		lone := follow(t, writer, from)
		var many []*follower
		for range 200 {
			many = append(many, follow(t, other, from))
		}

		began := time.Now()
		for i := range int64(writes) {
			must(writer.Submit(t.Context(), []byte("0")))
			time.Sleep(10 * time.Millisecond)
			if got := lone.entries.Load(); got != i+1 {
				t.Fatalf("the lone follower has %d entries after %d writes", got, i+1)
			}
		}

		const interval = 128 * time.Millisecond
		time.Sleep(2 * interval)
		most := int64(time.Since(began)/interval) + 1
		for _, f := range many {
			if pages, entries := f.pages.Load(), f.entries.Load(); pages > most || entries != writes {
				t.Fatalf("a follower got %d entries in %d pages, want %d in at most %d", entries, pages, writes, most)
			}
		}
	})
}
