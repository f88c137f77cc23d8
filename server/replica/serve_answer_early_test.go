package replica_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// oneWay is the delay between any two of the distant sites.
const oneWay = 50 * time.Millisecond

// startSites starts replicas at distant sites. A caller reaches each of them without delay, as if it were at that site.
func startSites(t *testing.T) *replicatest.Cluster {
	c := replicatest.StartSigned(t, 4, "state_machine: kv\nrules_version: 9\n")
	for _, n := range c.Config.Nodes {
		testport.Shape(t, n.PeerAddr(), testport.Link{Delay: oneWay})
	}
	time.Sleep(time.Minute + time.Second) // The replicas forget that they were close.
	return c
}

// writeWithProof makes a write as a library does, and returns the number of signatures of its least signed proof.
func writeWithProof(t *testing.T, c *replicatest.Cluster, replica int, way string, number uint64) int {
	const named = 7
	op := []byte("put a b")
	r := request.Request{Number: number, Kind: request.KindOperation, Op: op, ClientTime: request.NoClientTime}
	in := &pbftv1.SubmitRequest{Client: request.AdminClient, Session: named, Number: number, Op: r.Op, Prove: new(true)}
	session := request.SignedSession(c.Config.ClusterID, named, r.Op)

	switch way {
	case "keyed":
		in.IdempotencyKey = new(fmt.Sprint("key ", number))
		r.Key = idempotency.Header{Key: idempotency.DigestOf(in.GetIdempotencyKey())}.Bytes()
	case "grouped":
		session = named << 32
	}
	group := (&request.Group{Client: in.GetClient(), Session: session, Requests: []request.Request{r}}).AppendSigned(nil)
	signature := request.SignGroup(crypto.NewSigner(c.Admin), c.Config.ClusterID, group)
	in.Signature = signature[:]

	if way == "grouped" {
		out, err := pbftv1.NewClusterServiceClient(c.Conn(replica)).
			SubmitGroup(t.Context(), &pbftv1.SubmitGroupRequest{Group: group, Signature: in.GetSignature()})
		if err != nil {
			t.Fatal(err)
		}
		return len(out.GetAnswer().GetSignatures())
	}

	out, err := pbftv1.NewClientServiceClient(c.Conn(replica)).Submit(t.Context(), in)
	if err != nil {
		t.Fatal(err)
	}
	return min(len(out.GetReceipt().GetSignatures()), len(out.GetOutcome().GetSignatures()))
}

func TestAProofAddsNoRoundTripToAWriteBetweenSites(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := startSites(t)
		var number uint64
		want := func(replica int, delays float64) {
			t.Helper()
			c.Status(replica) // This opens the connection.

			for _, way := range []string{"plain", "keyed", "grouped", "plain", "keyed", "grouped"} {
				number++
				began := time.Now()
				signatures := writeWithProof(t, c, replica, way, number)
				if took := float64(time.Since(began)) / float64(oneWay); took > delays || signatures != 2 {
					t.Errorf("a %s write at replica %d took %.1f delays, and has %d signatures; want %v and 2",
						way, replica, took, signatures, delays)
				}
			}
		}

		want(0, 3.5)
		want(1, 4.5)

		c.StopReplica(2)
		time.Sleep(5 * time.Second)
		want(1, 5.5)
	})
}
