package gateway

import "github.com/pbft-go/pbft/server/internal/consensus"

// A Backend that is not a replica cannot import the core, so these are the names that it needs in order to take groups.
type (
	// A Reason says whether a group was admitted, or why not.
	Reason = consensus.Reason
	// A Source says where a group has come from.
	Source = consensus.Source
)

// These are values of Reason.
const (
	Admitted     = consensus.OK
	Overloaded   = consensus.Overloaded
	NotSupported = consensus.NotSupported
)
