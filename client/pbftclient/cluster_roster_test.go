package pbftclient

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// Replica 1 is faulty, and so was replica 0 until its key was retired.
func TestNothingThatARetiredKeyHasSaidCountsForItsSuccessor(t *testing.T) {
	lie := full(5, 7, "lie")
	for name, said := range map[string]wire.SessionResponse{ //maporder: the cases are independent
		"a block":        {Blocks: []wire.Block{lie}},
		"a single reply": {Singles: []wire.Single{{Client: "me", Session: 42, Result: lie.Results[0]}}},
	} {
		for _, arrivesLate := range []bool{false, true} {
			c, s := settled(t, 4)
			s.session = 42
			call := s.testCall(t, 7)
			s.ask(s.out.at(7))

			retired := c.conns[0]
			retired.end = func() {}
			if !arrivesLate {
				c.hear(0, said)
			}
			c.replace(membership.Endpoint{Index: 0})
			if arrivesLate {
				_ = retired.receive(&said) // It fails, because the stream has been replaced.
			}

			c.hear(1, said)
			if call.Result.Value != nil {
				t.Errorf("%s (late: %t): the client was deceived: it has accepted %q", name, arrivesLate, call.Result.Value)
			}

			c.hear(2, said)
			if call.Result.Value == nil {
				t.Errorf("%s (late: %t): two current voters have not decided the result", name, arrivesLate)
			}
		}
	}
}

func TestOnlyAReplicaWithANewKeyLosesItsStream(t *testing.T) {
	replicas := make([]membership.Replica, 4)
	for i := range replicas {
		replicas[i].Addr = testport.Addr(testport.Reserve(t))
	}
	known, err := membership.FromReplicas(crypto.ClusterID{}, replicas)
	if err != nil {
		t.Fatal(err)
	}

	c, _ := newSigningCluster(t).unconfirmedClient(t)
	c.cancel() // The successor's stream ends at once.
	retired, kept := c.conns[0], c.conns[1]
	retired.key = "a retired key"
	retired.end = func() {}

	c.mu.Lock()
	c.adopt(known)
	c.mu.Unlock()
	c.wg.Wait()

	if !retired.replaced() || kept.replaced() {
		t.Errorf("replicas 0 and 1 are replaced: %t and %t, want only the first", retired.replaced(), kept.replaced())
	}
}
