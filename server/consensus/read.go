package consensus

import "github.com/pbft-go/pbft/server/message"

// Reads without ordering (docs/protocol.md section 10).

// ReadFloor says which state this replica must have, at least, to answer a read that arrives now.
type ReadFloor struct {
	Epoch uint64
	N     uint64 // the last batch that the state must have
	OK    bool   // this replica may answer; else the read has to be ordered

	// Wait is the number of ticks that the distance to the other replicas may add until N commits.
	Wait uint64
}

// ReadFloor returns the present one. A batch that was answered to a client lies at or below the N of one
// correct replica in each quorum at least: that one sent Commit for it, and so was prepared, or got it since
// by a new view or a certificate.
func (r *Replica) ReadFloor() ReadFloor {
	ok := (r.status == message.Normal || r.status == message.Changing) && r.hasVote(r.c.Self) && r.epoch.start == nil && !r.ckpt.diverged
	trip, _ := r.QuorumRoundTrip() // it is zero until it has been measured
	return ReadFloor{Epoch: r.c.Epoch, N: max(r.h, r.ckpt.highestVote, r.maxS, r.preparedUpTo), OK: ok, Wait: 2 * trip.Mean}
}
