package driver

import (
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// The engine performs state transfers itself. The executor only passes certificates, messages and ticks to it, and
// tells the core when a state has been installed.

// StateTicks is the interval between two calls of Tick, in ticks of the core.
const StateTicks = 10

// Install starts fetching the state that c certifies. The log up to that checkpoint may be deleted, so the replica
// votes for no further checkpoint until a state at least that recent is on disk.
func (x *Executor) Install(c *message.Certificate) {
	x.Engine.Install(c, x.Members)
	x.Engine.RequireSave(c.N())
}

// Tick advances the engine's clock to k, and refuses reads that have waited too long.
func (x *Executor) Tick(k uint64) {
	x.Engine.Tick(k, x.send)
	x.refuseLateReads()
}

// ServeState answers a peer that is fetching the state or a part of the history.
func (x *Executor) ServeState(from message.ReplicaID, m message.Message) {
	x.Engine.Serve(from, m, x.send)
}

// ReceiveState handles a part of the state that this replica is fetching.
func (x *Executor) ReceiveState(from message.ReplicaID, m message.Message) {
	done := x.Engine.Receive(from, m, x.send)
	if done != nil {
		x.answerReads() // The new state may include the batches that they are waiting for.
		x.Out.Installed(done)

		if done.Overtaken {
			// Tell the core only that the transfer is over. It may have discarded its state by the time it gets this input,
			// and would mistake this state for the replacement.
			done = &execution.Installed{State: &message.State{}}
		}
		x.Out.Input(consensus.Input{
			Kind:  consensus.InStateInstalled,
			State: done.State,
			Executed: &consensus.Executed{
				N:       done.State.N,
				Windows: done.Windows,
				Next:    done.Next,
				WakeUS:  done.WakeUS,
				Clock:   done.Clock,
			},
		})
	}

	for _, err := range x.Engine.SourceErrors() {
		x.Out.StateRejected(from, err)
	}
	x.ready(nil)
}

func (x *Executor) send(to message.ReplicaID, m message.Message) { x.Out.Send(int(to), m) }
