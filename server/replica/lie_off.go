//go:build !liar

package replica

import (
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/message"
)

// lying is true only in the test build with the tag liar, whose replicas can misbehave on purpose (lie_on.go). No other
// build contains that code.
const lying = false

type liar struct{}

func (*Replica) postLies(consensus.Send)    {}
func (*liar) init(*Replica)                 {}
func (*liar) ignores(*consensus.Input) bool { return false }
func (*liar) block(*execution.Block)        {}
func (*liar) reply(*message.Reply)          {}
