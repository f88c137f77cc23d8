package driver

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// server is the Outlet of a replica that serves its history.
type server struct {
	Outlet
	sent int
}

func (s *server) Send(int, message.Message) { s.sent++ }
func (*server) Dead() bool                  { return false }

func TestQueriesOfOneIntervalShareTheBudgetForTheHistory(t *testing.T) {
	c := execution.Config{
		Params:       message.Params{N: 4, ClientWindow: 64, MaxClients: 1, MaxStateBytes: 1 << 20},
		HistoryBytes: 1 << 20,
	}
	engine, err := execution.New(c, kv.New())
	if err != nil {
		t.Fatal(err)
	}
	b := batchOf(t, 1)
	engine.Execute(&consensus.Exec{N: 1, Digest: b.Digest, Batch: b})
	out := &server{}
	x := &Executor{Engine: engine, Out: out, Replicas: 4}
	ask := func(peer message.ReplicaID, interval uint64) int {
		out.sent = 0
		for range 10 {
			x.Serve(&consensus.Serve{To: peer, Digests: []crypto.Digest{b.Digest}, Budget: 3 * len(b.Body), Interval: interval})
		}
		return out.sent
	}
	if got, want := [...]int{ask(1, 50), ask(1, 50), ask(2, 50), ask(1, 100)}, [...]int{3, 0, 3, 3}; got != want {
		t.Errorf("%v bodies were sent, want %v", got, want)
	}
}
