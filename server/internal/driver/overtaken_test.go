package driver

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// fetcher is the Outlet of a replica that is fetching a state.
type fetcher struct {
	Outlet
	queries   []consensus.Send
	installed *execution.Installed
	input     consensus.Input
}

func (f *fetcher) Installed(s *execution.Installed) { f.installed = s }
func (f *fetcher) Input(in consensus.Input)         { f.input = in }
func (f *fetcher) Send(to int, m message.Message) {
	f.queries = append(f.queries, consensus.Send{To: to, Msg: m})
}

// The core may discard its state while the input that ends the transfer is still queued. If that input named a
// state, the core would continue from it, and have batches executed on the wrong state.
func TestAnOvertakenTransferNamesNoStateToTheCore(t *testing.T) {
	var engines [2]*execution.Engine
	for i := range engines {
		c := execution.Config{Params: message.Params{N: 4, ClientWindow: 64, MaxClients: 1}, Self: message.ReplicaID(3 * i)}
		var err error
		if engines[i], err = execution.New(c, nil); err != nil {
			t.Fatal(err)
		}
	}
	execute := func(e *execution.Engine) {
		e.Execute(&consensus.Exec{N: 1, Checkpoint: true})
		for e.Digesting() {
			e.Advance()
		}
	}
	source, out := engines[0], &fetcher{}
	execute(source)
	x := &Executor{Engine: engines[1], Out: out, Self: 3, Replicas: 4, Members: []int{0, 1, 2, 3}}
	vote := message.Checkpoint{N: 1, Digest: message.CheckpointDigest(crypto.ClusterID{}, source.CheckpointState(1))}
	x.Install(&message.Certificate{Votes: []message.Checkpoint{vote}})
	x.Tick(1)
	x.FinishCheckpoint()
	for i := 0; i < len(out.queries); i++ {
		q := out.queries[i]
		if _, chosen := q.Msg.(*message.FetchNodes); chosen && x.Engine.LastExecuted() == 0 {
			execute(x.Engine)
		}
		source.Serve(3, q.Msg, func(_ message.ReplicaID, m message.Message) { x.ReceiveState(message.ReplicaID(q.To), m) })
	}
	if out.installed == nil || !out.installed.Overtaken {
		t.Fatalf("the transfer ended with %+v, want it to be overtaken", out.installed)
	}
	if in := out.input; in.Kind != consensus.InStateInstalled || in.State.N != 0 {
		t.Errorf("the core got %+v with the state %+v, want the end of the transfer and no state", in, in.State)
	}
}
