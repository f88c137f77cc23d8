//go:build !quick

package integration_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

const crowdSize = 16

// A crowd is a number of clients with keys, which keep writing until the test ends.
type crowd struct {
	*replicatest.Cluster
	t      *testing.T
	fronts []*keyedFront

	writing atomic.Int32 // writing counts the writes that are under way.

	mu      sync.Mutex
	longest time.Duration // longest is the longest time that a write has taken.
}

// gather returns a crowd whose clients have settled on their streams. A change applies to all that the replicas send.
func gather(t *testing.T, streams pbftclient.Streams, changes ...func(*wire.SessionResponse)) *crowd {
	c := &crowd{t: t, Cluster: replicatest.StartSigned(t, 4, "durability: disk\nview_change_timeout: 2")}
	c.fronts = startKeyedFronts(t, c.Cluster)
	for _, change := range changes {
		for _, f := range c.fronts {
			f.tamperAs(change)
		}
	}

	var clients []*pbftclient.Client
	for i := range crowdSize {
		clients = append(clients, dialKeyedFronts(t, c.Cluster, c.fronts, fmt.Sprint("admin/", i), streams))
	}

	var writers sync.WaitGroup
	t.Cleanup(writers.Wait)
	for _, k := range clients {
		writers.Go(func() { c.write(t.Context(), k) })
	}
	time.Sleep(2 * time.Second)
	return c
}

func (c *crowd) write(ctx context.Context, k *pbftclient.Client) {
	for ; ctx.Err() == nil; time.Sleep(150 * time.Millisecond) {
		began := time.Now()
		c.writing.Add(1)
		if _, err := k.Submit(ctx, []byte("x")); err != nil && ctx.Err() == nil {
			c.t.Error(err)
		}
		c.writing.Add(-1)

		c.mu.Lock()
		c.longest = max(c.longest, time.Since(began))
		c.mu.Unlock()
	}
}

func (c *crowd) handOver() {
	_, err := c.AdminClient().HandOver(deadline(c.t))
	check(c.t, err)
}

// kill stops a replica. Its peers go on for as long as they would need to notice a crash, while writes get lost. It
// waits for a moment at which the crowd can lose no answer, because that would cost more.
func (c *crowd) kill(i int) {
	for c.writing.Load() > 0 {
		time.Sleep(time.Millisecond)
	}

	c.fronts[i].block()
	time.Sleep(150 * time.Millisecond)
	c.fronts[i].server.Stop()
	time.Sleep(200 * time.Millisecond)
	c.StopReplica(i)
}

func (c *crowd) restart(i int) {
	c.Restart(i)
	c.fronts[i].standFor(c.Cluster, i)
	c.fronts[i].unblock()
	c.fronts[i].start()
}

// wantCost fails the test if an event costs a client more than the given calls, or if the client does not have the
// given number of streams a few seconds later.
func (c *crowd) wantCost(event string, do func(), most map[string]int, streams int) {
	c.t.Helper()
	takeWork(c.fronts)
	c.mu.Lock()
	c.longest = 0
	c.mu.Unlock()

	do()
	time.Sleep(5 * time.Second)

	for name, n := range takeWork(c.fronts) { //maporder: each for itself
		if n > most[name]*crowdSize {
			c.t.Errorf("%s: %d clients caused %s %d times, want at most %d each", event, crowdSize, name, n, most[name])
		}
	}
	if n := openStreams(c.fronts); n != streams*crowdSize {
		c.t.Errorf("%s: %d clients have %d streams afterwards, want %d each", event, crowdSize, n, streams)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.longest >= time.Second {
		c.t.Errorf("%s: a write took %v, so it waited for its timeout", event, c.longest)
	}
}

// No client fetches or parses the configuration, and none sends its request to all replicas.
func TestANewPrimaryCostsAClientOnlyOneStream(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := gather(t, pbftclient.AutoStreams)

		c.wantCost("a handover", c.handOver, oneMove, 1)
		c.wantCost("a killed primary", func() { c.kill(1) }, oneMove, 1)
		c.wantCost("its return", func() { c.restart(1) }, map[string]int{"Session": 3}, 1)
		c.wantCost("a second handover", c.handOver, oneMove, 1)
	})
}

// The proxies keep all their streams.
func TestANewPrimaryCostsAClientWithAllStreamsNothing(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := gather(t, pbftclient.AllStreams)
		c.wantCost("a handover", c.handOver, nil, 4)
		c.wantCost("a killed primary", func() { c.kill(1) }, nil, 3)
	})
}

func TestTheEpochIsConfirmedByARoundIfTooFewStreamsReopen(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	for name, disable := range map[string]func(*keyedFront){ //maporder: each for itself
		"dead":   func(f *keyedFront) { f.server.Stop() },
		"frozen": (*keyedFront).block,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) {
				c := gather(t, pbftclient.AutoStreams, withoutRollCalls)
				disable(c.fronts[3])

				// A frozen replica holds on to the stream that it has not answered.
				streams := map[string]int{"dead": 1, "frozen": 2}[name]
				c.wantCost("a handover", c.handOver, map[string]int{"Session": 2, "GetConfiguration": 4}, streams)
			})
		})
	}
}
