package storage

import (
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/message"
)

// retention decides how much of the log must stay. A batch is needed until a saved state
// contains it, or until the state of a newer stable checkpoint is fetched from others.
type retention struct {
	self     message.ReplicaID
	stable   uint64 // the highest low watermark whose certificate is durable
	voted    uint64 // the highest checkpoint for which this replica may have sent a vote
	saved    uint64 // the saved state whose record is durable
	recorded uint64 // the saved state whose record was given to the log
	fetched  uint64 // the checkpoint whose state is being fetched from others
	leftover uint64 // the next release deletes everything up to this number
}

// newRetention starts from the position of the log and the number of the saved state. leftover
// is that of the log: its batches are executed again, so they stay until a newer state is
// saved.
func newRetention(saved uint64, at consensus.Position, leftover uint64) retention {
	return retention{self: at.Self, stable: at.LowWatermark, voted: at.Voted, saved: min(saved, at.Saved), recorded: at.Saved, leftover: leftover}
}

// Durable takes records that have become durable.
func (r *retention) Durable(records []consensus.Record) {
	for i := range records {
		switch rec := &records[i]; rec.Kind {
		case consensus.RecStable, consensus.RecEpoch: // which has a certificate, too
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

// Saved is called when the state at n is on disk. It appends a record of that, unless the log has
// one. Once it is durable, the batches in the state can be deleted: if the disk loses the
// state, the log still shows that there was one.
func (r *retention) Saved(records []consensus.Record, n uint64) []consensus.Record {
	if n <= r.recorded {
		return records
	}
	r.recorded = n
	return append(records, consensus.SavedRecord(r.self, n))
}

// Floor returns the number up to which the log can be deleted, 0 for none.
func (r *retention) Floor() uint64 {
	floor := min(r.stable, r.saved)
	if r.fetched > r.voted {
		// This replica did not vote for that checkpoint. Those that did have its state, so
		// nobody needs an older one.
		floor = max(floor, min(r.stable, r.fetched))
	}
	if floor < r.leftover {
		return 0
	}
	return floor
}

// maxWaiting is how many records may wait for an urgent one.
const maxWaiting = 256

// anyUrgent reports whether any of the records must be durable soon. Others may be lost in a crash,
// because peers send their content again. Bodies are large, so they do not wait. Nor does the first vote
// of a peer in an epoch, which has no number: if that peer loses its disk, only this record shows that
// it is not new, and an idle cluster writes nothing else.
func anyUrgent(records []consensus.Record) bool {
	for i := range records {
		r := &records[i]
		mayWait := r.Kind == consensus.RecCommitted || r.Kind == consensus.RecSeen && r.N > 0
		if !mayWait {
			return true
		}
	}
	return false
}
