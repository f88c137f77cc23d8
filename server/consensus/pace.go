package consensus

import "github.com/pbft-go/pbft/server/message"

// pace is what a replica knows of the primary's pace.
type pace struct{}

// peerPace is what a replica knows of a peer's pace.
type peerPace struct{}

func (r *Replica) onPace(from message.ReplicaID, _ *message.Pace) { r.reject(from, NotSupported, 0) }
