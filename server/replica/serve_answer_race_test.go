package replica_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// readBesideWriters has a counter's value signed by each replica in turn, while it is being raised, and returns the
// mean time of a read. Each writer pauses for up to the given time, which spreads the batches.
func readBesideWriters(t *testing.T, c *replicatest.Cluster, writers int, pause time.Duration) time.Duration {
	writer := c.Client("writer")

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	var writes sync.WaitGroup
	defer writes.Wait()
	defer cancel()

	var answered atomic.Int64
	for i := range writers {
		writes.Go(func() {
			random := rand.New(rand.NewPCG(uint64(i), 0))
			for ctx.Err() == nil {
				time.Sleep(time.Duration(random.Int64N(int64(pause))))
				if _, err := writer.Submit(ctx, []byte(`{"op":"add","key":"counter","amount":1}`)); err == nil {
					answered.Add(1)
				}
			}
		})
	}
	testport.Until(t, "the counter exists", func() bool { return answered.Load() > 0 })

	const reads = 40
	var seen int64
	var took time.Duration
	for i := range reads {
		time.Sleep(time.Duration(i%20) * pause / 7)
		least := max(seen, answered.Load())
		began := time.Now()
		out, err := pbftv1.NewClusterServiceClient(c.AdminClient().ReplicaConn(i%4)).Prove(ctx, &pbftv1.ProveRequest{
			Subject: pbftv1.Subject_SUBJECT_READ, Op: []byte("get counter"),
			Nonce: fmt.Appendf(nil, "%0*d", signedanswer.NonceSize, i),
		})
		took += time.Since(began)

		seen, _ = strconv.ParseInt(string(out.GetAnswer().GetResult()), 10, 64)
		if err != nil || seen < least {
			t.Fatalf("replica %d read %d, want at least %d: %v", i%4, seen, least, err)
		}
	}
	t.Logf("a read took %v, beside %d writes", took/reads, answered.Load())
	return took / reads
}

func TestASignedReadOfABusyKeyIsRecentAndNeedsNoOrdering(t *testing.T) {
	longtest.Slow(t)
	const ms = time.Millisecond
	for _, writers := range []int{1, 8} {
		for _, delays := range [][4]time.Duration{{ms, ms, 2 * ms, 3 * ms}, {5 * ms, 10 * ms, 20 * ms, 40 * ms}} {
			t.Run(fmt.Sprint(writers, delays), func(t *testing.T) {
				testport.Simulate(t, func(t *testing.T) {
					c := replicatest.StartSigned(t, 4, "state_machine: kv\nrules_version: 9\n")
					for i, delay := range delays {
						testport.Shape(t, c.Config.Nodes[i].PeerAddr(), testport.Link{Delay: delay})
					}
					readBesideWriters(t, c, writers, delays[3])
				})
			})
		}
	}
}

func TestASignedReadBesideTwentyWritersTakesAboutThreeRoundTrips(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		if took := readBesideWriters(t, startSites(t), 20, oneWay); took > 7*oneWay {
			t.Errorf("a read took %v on average, at a one-way delay of %v", took, oneWay)
		}
	})
}
