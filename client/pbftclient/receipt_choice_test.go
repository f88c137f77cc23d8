package pbftclient

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// siteTrip is the round trip between two sites.
const siteTrip = 40 * time.Millisecond

// A proofLoad is a kind of proof, with the time that a correct replica needs for it.
type proofLoad struct {
	write       bool
	work, hedge time.Duration
}

var proofLoads = map[string]proofLoad{
	"reads":  {work: siteTrip, hedge: minProofHedge},
	"writes": {work: 2 * siteTrip, hedge: minProofHedge, write: true},
	"pages":  {work: 300 * time.Millisecond, hedge: minProofHedge + feed.QuietPeriod},
}

// run fetches proofs for ten minutes, at the site of replica 2, which takes the time that near returns.
// It returns the mean time of a proof, and how many calls each has needed.
func (l proofLoad) run(t *testing.T, near func() time.Duration) (mean time.Duration, calls float64) {
	const own = 2
	s := newSigningCluster(t)
	c, _ := settled(t, 4)
	for i, k := range c.conns {
		k.trips.add(siteTrip)
		s.responses[i] = &pbftv1.ProveResponse{}
	}
	c.conns[own].trips.add(time.Millisecond)
	c.pace.roundTrip = siteTrip

	var asked atomic.Int64
	ask := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.ProveResponse, error) {
		asked.Add(1)
		return pbftv1.NewClusterServiceClient(g).Prove(ctx, &pbftv1.ProveRequest{})
	}

	began := time.Now()
	proofs := 0
	for ; time.Since(began) < 10*time.Minute; proofs++ {
		far := siteTrip + l.work
		s.delays = [4]time.Duration{far, far, near(), far}
		if _, err := c.firstProof(t.Context(), s.view, l.write, l.hedge, ask); err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // A call that has lost may still be looking at the delays.
	}
	return time.Since(began) / time.Duration(proofs), float64(asked.Load()) / float64(proofs)
}

func TestTheNearestReplicaIsAskedForProofs(t *testing.T) {
	for name, l := range proofLoads {
		testport.Bubble(t, func(t *testing.T) {
			mean, calls := l.run(t, func() time.Duration { return l.work })
			if mean != l.work || calls > 1.1 || (l.write && calls != 1) {
				t.Errorf("%s take %v and %.2f calls, want %v and about one", name, mean, calls, l.work)
			}
		})
	}
}

// In the second case, the replica is prompt for a quarter of the time, in the hope of winning the races.
func TestANearReplicaThatDawdlesJustWithinTheHedgeLosesItsTurn(t *testing.T) {
	for name, l := range proofLoads {
		for _, promptFor := range []time.Duration{0, time.Second} {
			testport.Bubble(t, func(t *testing.T) {
				began := time.Now()
				mean, _ := l.run(t, func() time.Duration {
					if time.Since(began)%(avoidFor/8) < promptFor {
						return l.work
					}
					return l.hedge - time.Millisecond
				})
				if distant := siteTrip + l.work; mean > distant*5/4 {
					t.Errorf("%s take %v, but only %v through a distant replica", name, mean, distant)
				}
			})
		}
	}
}

func TestASlowWriteNowAndThenDoesNotCostTheNearestReplicaItsTurn(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		l := proofLoads["writes"]
		count := 0
		mean, _ := l.run(t, func() time.Duration {
			if count++; count%10 == 0 {
				return 3 * l.work
			}
			return l.work
		})
		if mean > l.work*12/10 {
			t.Errorf("writes take %v, as if distant replicas were asked", mean)
		}
	})
}

func TestEquallyNearReplicasShareTheProofsAndAreNotRaced(t *testing.T) {
	c, _ := settled(t, 4)
	for i, k := range c.conns {
		k.trips.add(time.Duration(1+i) * time.Millisecond)
	}

	chosen := map[proofChoice]bool{}
	for range 1000 {
		chosen[c.chooseProver([]int{0, 1, 2, 3}, false)] = true
	}
	for i := range 4 {
		if !chosen[proofChoice{first: i, rival: noRival}] || len(chosen) != 4 {
			t.Fatalf("the choices were %v", chosen)
		}
	}
}
