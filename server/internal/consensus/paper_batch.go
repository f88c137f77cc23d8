package consensus

import (
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus/flow"
)

// quantum is the number of bytes that an owner is credited in each round of the round robin. It is small enough that
// many clients share a batch.
const quantum = 4 << 10

// proposeBatches proposes batches at the end of an event-loop iteration (protocol.md section 4.2). While fewer
// than Depth batches are in flight, the primary proposes whatever is queued. Beyond that it normally proposes only
// full batches, so that requests accumulate for the next one. There is no batch timer, which would save CPU time but
// add latency without raising throughput. At the end of an epoch, the primary fills all remaining sequence numbers,
// with empty batches if there are no requests.
func (r *Replica) proposeBatches() {
	ready := &r.pend.ready
	limits := &r.c.Limits

	for r.normal() && r.isPrimary() && (ready.requests > 0 || r.needsEmptyBatch()) {
		// A new view may have decided numbers, or batches may have been committed, above this replica's last proposal.
		r.lastProposed = r.lastUnderWay()
		inFlight := int(r.lastProposed - r.lastCommitted)

		// Backups reject a batch that is above the high watermark or exceeds window_bytes. The size of the next batch
		// is not known yet, so there must be room for the largest one.
		fits := r.freshBytes+limits.MaxBatchBytes <= r.c.WindowBytes
		if !fits || !r.inWindow(r.lastProposed+1) || inFlight >= r.c.Pipeline {
			return
		}

		// The queue's totals include the owners that are being held back, so they promise a full batch only if there
		// are no such owners.
		full := len(r.pend.held) == 0 && (ready.requests >= limits.MaxBatch || ready.bytes >= r.batchLimit())
		if !full && !r.isFilling() && r.waitsForFullBatch(inFlight) {
			return
		}

		// What the links cannot carry yet stays in the queue, where it is selected fairly. adjustFlight needs to know
		// whether the limit has held requests back, either by stopping a batch or by capping its size.
		ahead := r.bytesInFlight()
		if ahead >= r.flight.Limit {
			r.flight.reachedAt = r.lastProposed
			return
		}
		if ready.bytes >= r.batchLimit() {
			r.flight.reachedAt = r.lastProposed + 1
		}

		r.recentClients = max(r.pend.active.Len(), r.recentClients*7/8)

		// Even with requests in the queue, nothing is selected if all their owners are held back.
		var groups []request.GroupView
		if !r.timersGoFirst() {
			groups = r.selectGroups()
		}
		if len(groups) == 0 && !r.needsEmptyBatch() {
			return
		}

		r.proposeBatch(groups)
		r.slot(r.lastProposed).ahead = ahead
		r.flight.proposedAt = r.tick
	}
}

// waitsForFullBatch reports whether the primary, with inFlight batches uncommitted, should let requests accumulate
// rather than propose a partly filled batch.
func (r *Replica) waitsForFullBatch(inFlight int) bool {
	// Every batch carries a share of a checkpoint's hashing, so many small ones would build a queue for execution.
	executionLags := r.execSent > r.lastExec+1
	if executionLags && r.tick < r.flight.proposedAt+leastLag/2 {
		return true
	}

	return inFlight >= r.depth() && !r.isDueAtDistance()
}

// needsEmptyBatch reports whether the primary should propose a batch even if it has no requests.
func (r *Replica) needsEmptyBatch() bool { return r.probe.due || r.isFilling() || r.isWakeDue() }

// manyClients is the number of clients per batch at which depth starts to keep a pipeline slot free.
const manyClients = 16

// depth returns how many partly filled batches may be in flight. When there are many clients, their next requests
// trickle in one by one after they get their answers, and a batch for the first few costs as many messages and syncs
// as a batch for all of them. The primary therefore keeps one pipeline slot free until a batch commits, or until the
// number of waiting clients reaches that of recent batches.
func (r *Replica) depth() int {
	if r.recentClients >= manyClients && r.pend.active.Len() < r.recentClients {
		return max(1, r.c.Depth-1)
	}
	return r.c.Depth
}

// selectGroups selects the groups for one batch by round robin over the clients, normally oldest first. Where clients
// have keys, the round robin runs over names, and the client ids of a name share one queue (see also flow_order.go).
//
// An owner may overdraw its credit with one group, and then sits out rounds until it has paid. So all owners get the
// same number of bytes, and yet a single large request does not wait for hundreds of rounds. A debt lapses after two
// timeouts, or the primary would appear to be starving the owner.
//
// The result is valid until the next call.
func (r *Replica) selectGroups() []request.GroupView {
	pend := &r.pend
	limits := &r.c.Limits
	maxSize := r.batchLimit()

	// A body begins with four bytes for the number of its groups, and each group with four for its length.
	pend.selected = pend.selected[:0]
	requests := 0
	size := 4

	// Owners that are held back leave the round robin until this batch is complete. Otherwise the loop would keep
	// returning to them, and might never end.
	pend.held = pend.held[:0]
	defer func() {
		for _, held := range pend.held {
			held.turn = pend.active.PushBack(held)
		}
	}()

	for pend.active.Len() > 0 {
		// A turn begins with new credit, unless the owner is resuming one that the end of a batch has just cut short.
		current := pend.active.Front().Value.(*owner)
		if r.tick >= current.selectedAt+2*r.timeout() {
			current.credit = quantum
		} else if current.credit <= 0 {
			current.credit += quantum
		}

		// dequeue clears current.turn when it takes the owner's last group.
		for current.turn != nil {
			if current.credit <= 0 {
				pend.active.MoveToBack(current.turn)
				break
			}

			next := r.nextInOrder(current)
			overtakes := next.place != current.queue.Front()

			// A quick request, such as the renewal of a lease, need not wait while its owner rests from expensive ones.
			overtaker := r.overtaker(current)
			if overtaker != nil {
				next = overtaker
				overtakes = false
			}

			if limits.Signed && r.isFutile(next) {
				r.dropFutile(next)
				continue
			}

			// The first group always fits, or one that is larger than maxSize could never be proposed. When the
			// batch is full, this owner stays at the front, and so goes first in the next one.
			overflows := requests+next.view.Count > limits.MaxBatch || size+4+len(next.view.Raw) > maxSize
			tooManySignatures := limits.Signed && len(pend.selected) == message.MaxSignedGroups
			if requests > 0 && (overflows || tooManySignatures) {
				return pend.selected
			}

			// Where clients have keys, owners share execution time as well as bytes (flow_cost.go). takeTurn charges
			// the owner, so it has to be the last check.
			if limits.Signed && overtaker == nil && !r.takeTurn(current, next) {
				pend.removeTurn(current)
				pend.held = append(pend.held, current)
				break
			}

			current.credit -= len(next.view.Raw)
			current.selectedAt = r.tick
			if limits.Signed {
				r.noteSelected(next, overtakes)
				r.noteClosing(next)
			}

			requests += next.view.Count
			size += 4 + len(next.view.Raw)
			pend.selected = append(pend.selected, next.view)

			// The group leaves the queue but stays pending, because a view change may discard this batch. A reminder is
			// neither queued nor pending.
			if next.place != nil {
				pend.dequeue(next)
				next.proposed = r.lastProposed + 1
				current.flying.add(next, 1)
			}
		}
	}

	return pend.selected
}

// proposeBatch proposes the groups at the next sequence number. The batch's time may be earlier than that of the
// previous batch; agreedTime makes it monotonic. A proposal is not a vote, so it is sent without waiting for a
// sync. It waits only for RecStarted, which records that this replica has proposed in this epoch.
func (r *Replica) proposeBatch(groups []request.GroupView) {
	r.lastProposed++
	r.probe.due = false

	header := message.Header{Epoch: r.c.Epoch, N: r.lastProposed, WallUS: r.stampWithLimit(len(groups) > 0)}
	batch := message.NewBatch(r.c.Cluster, header, groups)
	clear(groups) // The batch has its own copy of the groups.

	// A crash can make the primary forget a proposal that it has sent. RecStarted makes it give up its view after the
	// restart, instead of proposing a second batch at the same number.
	if r.started == 0 {
		r.started = r.record(Record{Kind: RecStarted})
	}
	var after PersistID
	if r.started > r.durable {
		after = r.started
	}

	// A large proposal is announced first, because a backup on a slow link would otherwise take it for lost.
	if len(batch.Body) > flow.MinWindow {
		r.broadcastPace(message.Pace{Sending: uint32(len(batch.Body))})
	}
	r.post(Send{To: Everyone, Msg: &message.PrePrepare{View: r.view, Batch: batch}, After: after})

	// The primary votes for its own proposal with a Prepare, like any backup.
	r.acceptBatch(batch, true)
}
