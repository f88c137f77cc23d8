package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/server/message"
)

// What must be synced to the write-ahead log before which vote. A replica must never vote
// against a vote that it forgot in a crash, so a record goes first:
//
//	RecAccept      before Prepare
//	RecPrepared    before Commit
//	RecCheckpoint  before Checkpoint
//	RecViewChange  before ViewChange
//	RecNewView     before NewView, and before the replica enters the view
//	RecStable      before the log up to the checkpoint is discarded
//	RecEpoch       before the replica enters the epoch
//
// Send.After holds the message back. The replica counts its own vote after the sync too
// (whenDurable): otherwise f liars could complete a quorum with a vote that a crash erases.

// deferredAction is what a replica does once a record is durable.
type deferredAction uint8

const (
	countPrepare deferredAction = iota + 1
	countCommit
	countCheckpoint
	discardLog
	countViewChange // n is the view
	enterView       // n is the view
	enterEpoch      // n is the epoch
)

// deferred is an action that waits for batch k of records to be durable.
type deferred struct {
	k      PersistID
	action deferredAction
	n      uint64
	gen    uint64 // of the view in which it was deferred
}

// record adds a record to the batch of this event-loop iteration and returns the batch's number.
func (r *Replica) record(rec Record) PersistID {
	if r.epoch.start != nil { // a restart would take the record for one of the next epoch
		assertf(rec.Kind == RecEpoch, "record of kind %d after that of epoch %d", rec.Kind, r.epoch.start.Number())
	}
	if r.out.K == 0 {
		r.recorded++
		r.out.K = r.recorded
	}
	r.out.Records = append(r.out.Records, rec)
	return r.out.K
}

// sendVote sends a vote of the present view once batch k of records is durable.
func (r *Replica) sendVote(k PersistID, m message.Message) {
	r.post(Send{To: Everyone, Msg: m, After: k, Gen: r.gen()})
}

// whenDurable defers an action until batch k of records is durable.
func (r *Replica) whenDurable(k PersistID, action deferredAction, n uint64) {
	r.deferred = append(r.deferred, deferred{k, action, n, r.gen()})
}

// onDurable runs the actions whose records are durable now.
func (r *Replica) onDurable(k PersistID) {
	assertf(k <= r.recorded, "batch %d durable, newest is %d", k, r.recorded)
	r.durable = max(r.durable, k)
	i := 0
	for ; i < len(r.deferred) && r.deferred[i].k <= r.durable; i++ {
		d := r.deferred[i]
		if r.epoch.start != nil && d.action != discardLog && d.action != enterEpoch {
			continue // a vote of an epoch that is over
		}
		switch d.action {
		case enterEpoch:
			r.epoch.durable = r.epoch.durable || r.epoch.start.Number() == d.n
		case countPrepare, countCommit:
			r.countOwnVote(d)
		case countCheckpoint:
			r.countOwnCheckpoint(d.n)
		case discardLog:
			r.advanceWatermark(d.n)
		case countViewChange:
			r.countOwnViewChange(d.n)
		case enterView:
			r.installNewView(d.n)
		}
	}
	r.deferred = slices.Delete(r.deferred, 0, i)
	r.enterNextEpoch()
}

// countOwnVote counts this replica's Prepare or Commit.
func (r *Replica) countOwnVote(d deferred) {
	s := r.peek(d.n)
	if s == nil || d.gen != r.gen() || !r.normal() {
		return // the number is stable already, or the view was given up
	}
	v := vote{r.gen(), s.digest}
	if d.action == countPrepare {
		s.prepareOK = true
		s.prepares[r.c.Self] = v
		r.tryPrepared(s)
		return
	}
	s.commitOK = true
	s.commits[r.c.Self] = v
	r.tryCommitted(s, v)
}
