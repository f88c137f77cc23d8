package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A replica must never contradict a vote that it sent before a crash, so each of these steps waits until its record
// has been synced to the write-ahead log (storage.md section 5.2):
//
//	RecAccept      before Prepare
//	RecPrepared    before Commit
//	RecCheckpoint  before Checkpoint
//	RecViewChange  before ViewChange
//	RecNewView     before NewView, and before the replica enters the view
//	RecStable      before the log up to the checkpoint is discarded
//	RecEpoch       before the replica enters the epoch
//
// Send.After holds a message back until then. The replica also waits for the sync before it counts its own vote
// (see whenDurable). Otherwise f faulty replicas could complete a quorum with a vote that a crash then erases.

// deferredAction is what a replica does once a record is durable.
type deferredAction uint8

const (
	countPrepare deferredAction = iota + 1
	countCommit
	countCheckpoint
	discardLog
	countViewChange // deferred.n is the view.
	enterView       // deferred.n is the view.
	enterEpoch      // deferred.n is the epoch.
)

// deferred is an action that waits for batch k of records to be durable.
type deferred struct {
	k      PersistID
	action deferredAction
	n      uint64 // n is a sequence number, unless the action says otherwise.
	gen    uint64 // gen is the value of Replica.gen when the action was deferred.
	at     uint64 // at is the tick at which it was deferred.
}

// record adds a record to the batch of this event-loop iteration and returns the batch's number.
func (r *Replica) record(rec Record) PersistID {
	// Once the next epoch has been recorded, a restart would attribute any other record to that epoch.
	if r.epoch.start != nil {
		assertf(rec.Kind == RecEpoch, "a record of kind %d was written after the record of epoch %d",
			rec.Kind, r.epoch.start.Number())
	}

	// The first record of an iteration opens a batch. The others join it, and so share its sync.
	if r.out.K == 0 {
		r.recorded++
		r.out.K = r.recorded
	}
	r.out.Records = append(r.out.Records, rec)
	return r.out.K
}

// sendVote sends a vote in the current view once batch k of records is durable.
func (r *Replica) sendVote(k PersistID, m message.Message) {
	r.post(Send{To: Everyone, Msg: m, After: k, Gen: r.gen()})
}

// whenDurable defers an action until batch k of records is durable.
func (r *Replica) whenDurable(k PersistID, action deferredAction, n uint64) {
	r.deferred = append(r.deferred, deferred{k: k, action: action, n: n, gen: r.gen(), at: r.tick})
}

// onDurable runs the actions whose records are durable now.
func (r *Replica) onDurable(k PersistID) {
	assertf(k <= r.recorded, "batch %d of records was reported as durable, but the newest is %d", k, r.recorded)
	r.durable = max(r.durable, k)

	// An action may defer further ones, as a Prepare that completes a quorum does for its Commit. The list can
	// therefore grow during the loop.
	done := 0
	for ; done < len(r.deferred) && r.deferred[done].k <= r.durable; done++ {
		d := r.deferred[done]
		r.lastSync = r.tick - d.at
		if r.epoch.start != nil && d.action != discardLog && d.action != enterEpoch {
			continue // The action belongs to an epoch that has ended.
		}

		switch d.action {
		case enterEpoch:
			// The proof of an even later epoch may have replaced this one, and then has to wait for its own sync.
			r.epoch.durable = r.epoch.durable || r.epoch.start.Number() == d.n
		case countPrepare:
			r.raiseReadFloor(d)
			r.countOwnVote(d)
		case countCommit:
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
	r.deferred = slices.Delete(r.deferred, 0, done)

	// Entering an epoch replaces the whole replica, including the list, so it cannot be done inside the loop.
	r.enterNextEpoch()
}

// countOwnVote counts this replica's Prepare or Commit.
func (r *Replica) countOwnVote(d deferred) {
	s := r.peek(d.n)
	if s == nil || d.gen != r.gen() || !r.normal() {
		return // The number is already stable, or the view has been abandoned.
	}

	v := vote{gen: r.gen(), digest: s.digest}
	if d.action == countPrepare {
		s.prepareOK = true
		s.prepares[r.c.Self] = v
		r.tryPrepared(s)
		r.tryEarlyCommit(s, v)
		return
	}

	s.commitOK = true
	s.commits[r.c.Self] = v
	r.tryCommitted(s, v)
}
