// Package offline works on the data of replicas that are not running.
//
// [Examine], [Dump] and [Compare] only read data directories. [Seal] and [Restore] create the directory with which a
// replica begins a new epoch, from an old directory or from a backup. None of them opens a port or modifies its input.
//
// Package server/replica exports the types of this package under aliases, so an exported field or method that is added
// to one of them becomes a part of the public API.
package offline

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/statemachine"
)

// loggedBatches starts a restored core, and returns the committed batches in its log that follow the loaded state.
func loggedBatches(core *consensus.Replica) []consensus.Exec {
	var out consensus.Effects
	core.Step(&consensus.Input{Kind: consensus.InStart}, &out)
	return out.Execs
}

// noApplication is an application whose operations have no effect and empty results.
type noApplication struct{}

func (noApplication) Apply(b *statemachine.Batch, _ statemachine.State, r *statemachine.Results) {
	for range b.Ops {
		r.Add(nil)
	}
}

// MaxVersion claims support for every version, so that tools that need no results can read any application's data.
func (noApplication) MaxVersion() uint64 { return rules.MaxVersion }

// noSignature stands in for the signing function of a core that only reads data and sends nothing.
func noSignature(crypto.Tag, []byte) (none [crypto.SignatureSize]byte) { return none }
