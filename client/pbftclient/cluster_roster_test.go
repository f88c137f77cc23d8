package pbftclient

import (
	"testing"

	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/wire"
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
