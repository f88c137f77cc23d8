package consensus

// This file supports reads that are not ordered (extensions.md section 10).

// ReadFloor describes the oldest state from which this replica may answer a read that arrives now.
type ReadFloor struct {
	Epoch uint64
	N     uint64 // N is the batch that must have been executed.
	OK    bool   // OK reports whether this replica may answer. If not, the read has to be ordered.

	// Wait is the number of extra ticks that N may take to commit because of the distance to the other replicas.
	Wait uint64

	// Barrier is the number of the first barrier that this replica has yet to send, or 0 if it would send none. A batch
	// whose Exec.Barrier is at least this high may take the place of N.
	Barrier uint64
}

// ReadFloor returns the current read floor. If a client has received an answer from some batch, then every quorum
// contains a correct replica whose floor covers that batch. Either that replica voted for the batch in its current
// view, or a new view or a certificate has covered the batch since.
func (r *Replica) ReadFloor() ReadFloor {
	// The floor rests on this replica's votes. It proves nothing if the replica may have forgotten some, or if the
	// others may already be committing batches in the next epoch.
	ok := r.takesPart() && r.hasVote(r.c.Self) && r.epoch.start == nil && !r.ckpt.diverged

	trip, _ := r.QuorumRoundTrip() // trip is zero until it has been measured.
	return ReadFloor{
		Epoch: r.c.Epoch,
		N:     max(r.h, r.ckpt.highestVote, r.maxS, r.votedUpTo()),
		OK:    ok,
		Wait:  2 * trip.Mean,

		Barrier: r.nextBarrier(),
	}
}

// votedUpTo returns the highest number of the current view that the read floor must cover. A batch that was committed
// early may be prepared nowhere else, but all correct replicas have accepted it. Every quorum has a correct backup, so
// the primary, which accepts a batch one delay before the others, need not hold its reads for that long.
func (r *Replica) votedUpTo() uint64 {
	if r.c.allowsEarlyCommit() && !r.isPrimary() {
		return r.acceptedUpTo
	}
	return r.preparedUpTo
}

// raiseReadFloor covers the batch of a Prepare that has just become durable. Nobody can commit the batch early without
// this vote, so reads need not wait for it any sooner. The host publishes the floor before it sends the vote.
//
// If a later view has been installed during the sync, its max-s covers every batch that the vote could help to commit.
func (r *Replica) raiseReadFloor(prepare deferred) {
	if prepare.gen == r.gen() {
		r.acceptedUpTo = max(r.acceptedUpTo, prepare.n)
	}
}
