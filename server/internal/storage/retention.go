package storage

import (
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// retention decides how much of the log must be kept. A batch is needed until a saved state contains it, or until the
// state of a newer stable checkpoint is being fetched from other replicas. All positions are sequence numbers.
type retention struct {
	self message.ReplicaID
	// stable is the highest low watermark whose certificate is durable.
	stable uint64
	// voted is the highest checkpoint for which this replica may have sent a vote.
	voted uint64
	// saved is the latest saved state whose log record is durable.
	saved uint64
	// recorded is the latest saved state whose log record has been queued.
	recorded uint64
	// fetched is the latest checkpoint whose state has been requested from other replicas.
	fetched uint64
	// leftover is the value of wal.Log.Leftover at startup. Any release would delete the records up to it.
	leftover uint64
}

// newRetention returns the retention for a log at position at, and a saved state that ends with batch saved.
// leftover comes from wal.Log.Leftover. The batches that it covers are executed again, so they must stay until
// a newer state has been saved.
func newRetention(saved uint64, at consensus.Position, leftover uint64) retention {
	return retention{
		self: at.Self, stable: at.LowWatermark, voted: at.Voted, saved: min(saved, at.Saved), recorded: at.Saved,
		leftover: leftover,
	}
}

// Durable updates r with records that have become durable.
func (r *retention) Durable(records []consensus.Record) {
	for i := range records {
		switch rec := &records[i]; rec.Kind {
		case consensus.RecStable, consensus.RecEpoch: // a RecEpoch contains a certificate too
			r.stable = max(r.stable, rec.N)
		case consensus.RecCheckpoint:
			r.voted = max(r.voted, rec.N)
		case consensus.RecSeen:
			if rec.Replica == r.self {
				r.saved = max(r.saved, rec.N)
			}
		}
	}
}

// Saved notes that the state after batch n is on disk, and appends a record of that to records unless the log
// already has one. The batches in that state may be deleted only once the record is durable: if the disk then
// loses the state, the log still shows that it existed.
func (r *retention) Saved(records []consensus.Record, n uint64) []consensus.Record {
	if n <= r.recorded {
		return records
	}
	r.recorded = n
	return append(records, consensus.SavedRecord(r.self, n))
}

// Floor returns the sequence number up to which the log may be released, or 0 if nothing may be.
func (r *retention) Floor() uint64 {
	// Both are needed: the votes above the stable checkpoint may be needed in a view change, and the batches above the
	// saved state have to be replayed after a restart.
	floor := min(r.stable, r.saved)
	if r.fetched > r.voted {
		// This replica did not vote for the checkpoint that is being fetched. The replicas that did have its state,
		// so nobody needs an older one.
		floor = max(floor, min(r.stable, r.fetched))
	}

	// Any release also recycles the leftover segments, so none may happen while those are still needed.
	if floor < r.leftover {
		return 0
	}
	return floor
}

// maxWaiting is the number of non-urgent records at which the queue is written anyway.
const maxWaiting = 256

// anyUrgent reports whether any of the records must become durable promptly. Records that are not urgent can safely
// be lost in a crash, because peers will send their contents again. Bodies count as urgent because they are large.
// The record of a peer's first vote in an epoch, which has no sequence number, is urgent too. If that peer loses its
// disk, only this record shows that it has voted before, and an idle cluster writes nothing else that would flush it.
func anyUrgent(records []consensus.Record) bool {
	for i := range records {
		r := &records[i]
		mayWait := r.Kind == consensus.RecCommitted || (r.Kind == consensus.RecSeen && r.N > 0)
		if !mayWait {
			return true
		}
	}
	return false
}
