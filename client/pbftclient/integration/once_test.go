//go:build !quick

package integration_test

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/proxy"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// A datedCluster has a client whose calls are counted, and keys that expire soon.
type datedCluster struct {
	*replicatest.Cluster
	fronts []*keyedFront
	client *pbftclient.Client
}

func startDated(t *testing.T) *datedCluster {
	c := &datedCluster{Cluster: replicatest.StartSigned(t, 4, "rules_version: 8\nidempotency_retention: 1 min")}
	c.fronts = startKeyedFronts(t, c.Cluster)
	c.client = dialKeyedFronts(t, c.Cluster, c.fronts, "admin", pbftclient.AllStreams)
	return c
}

// An entrance returns a function that makes a write under a new idempotency key.
type entrance func(t *testing.T, c *datedCluster) (write func())

func throughGo(t *testing.T, c *datedCluster) func() {
	return func() {
		_, err := c.client.SubmitOnce(deadline(t), rand.Text(), []byte("x"))
		check(t, err)
	}
}

func throughProxy(t *testing.T, c *datedCluster) func() {
	client := dialKeyedFronts(t, c.Cluster, c.fronts, "admin", pbftclient.AllStreams, proxy.Configure)
	stub := serveProxy(t, c.Cluster, client)
	return func() {
		in := &pbftv1.SubmitRequest{Op: []byte("x"), IdempotencyKey: new(rand.Text())}
		_, err := stub.Submit(deadline(t), in)
		check(t, err)
	}
}

// cost returns how many questions about numbers a write asks, and how many batches it takes.
func (c *datedCluster) cost(write func()) (questions int, batches uint64) {
	time.Sleep(time.Second) // Every replica must have executed what came before.
	takeWork(c.fronts)
	before := c.Status(0).GetLastExecuted()

	write()
	time.Sleep(time.Second)
	return takeWork(c.fronts)["GetClientInfo"], c.Status(0).GetLastExecuted() - before
}

func TestAWriteWithAKeyAsksNothingFirst(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]entrance{"Go": throughGo, "proxy": throughProxy} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) {
				c := startDated(t)
				write := open(t, c)
				write()

				wantCost := func(when string, want uint64) {
					if questions, batches := c.cost(write); questions != 0 || batches != want {
						t.Errorf("%s, a write took %d questions and %d batches, want 0 and %d", when, questions, batches, want)
					}
				}
				wantCost("after a short pause", 1)

				c.fronts[2].server.Stop()
				c.fronts[3].server.Stop()
				wantCost("with two replicas in reach", 1)

				// Keys expire meanwhile, so the first attempt is stale, and its verdict dates the second.
				for range 12 {
					time.Sleep(11 * time.Second)
					_, err := c.Client("other").Submit(deadline(t), []byte("y"))
					check(t, err)
				}
				wantCost("after a long pause", 2)
			})
		})
	}
}

func TestAClientKeepsNoBatchThatASealMayHaveLost(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startDated(t)
		write := throughGo(t, c)
		wantDroppedBy := func(cause string, happen func()) {
			write()
			if private.Of(c.client).RecentBatch() == 0 {
				t.Fatal("a write has left the client without a batch")
			}

			happen()
			time.Sleep(5 * time.Second)
			if n := private.Of(c.client).RecentBatch(); n != 0 {
				t.Errorf("the client has kept batch %d after %s", n, cause)
			}
		}

		wantDroppedBy("a new epoch", func() {
			change, err := c.AdminClient().PlanChange(deadline(t), func(next *config.Config) error {
				next.IdempotencyRetention = time.Hour
				return nil
			})
			check(t, err)
			_, err = c.AdminClient().Reconfigure(deadline(t), change)
			check(t, err)
		})

		// A faulty replica can keep its stream open during a seal.
		wantDroppedBy("losing all replicas but one", func() {
			for _, f := range c.fronts[1:] {
				f.server.Stop()
			}
		})
	})
}

func TestOneReplicaCannotDateAnAttempt(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startDated(t)
		c.fronts[0].do(func() {
			c.fronts[0].tamper = func(out *wire.SessionResponse) {
				for i := range out.Blocks {
					out.Blocks[i].N += 1000
					for j := range out.Blocks[i].Results {
						out.Blocks[i].Results[j].N += 1000
					}
				}
			}
		})

		for range 3 {
			r, err := c.client.SubmitOnce(deadline(t), rand.Text(), []byte("x"))
			check(t, err)
			time.Sleep(time.Second)
			if n := private.Of(c.client).RecentBatch(); n != r.N || n >= 1000 {
				t.Errorf("the client names batch %d after a write in batch %d", n, r.N)
			}
		}
	})
}
