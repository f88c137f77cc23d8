package consensus

import (
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/replica/flow"
	"github.com/pbft-go/pbft/server/message"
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
	lim := &r.c.Limits
	for r.normal() && r.isPrimary() && (ready.requests > 0 || r.needsEmptyBatch()) {
		r.lastProposed = r.lastUnderWay()
		inFlight := int(r.lastProposed - r.lastCommitted)
		fits := r.freshBytes+lim.MaxBatchBytes <= r.c.WindowBytes
		if !fits || !r.inWindow(r.lastProposed+1) || inFlight >= r.c.Pipeline {
			return
		}
		full := len(r.pend.held) == 0 && (ready.requests >= lim.MaxBatch || ready.bytes >= r.batchLimit())
		// Every batch carries a share of a checkpoint's hashing, so many small ones would build a queue for execution.
		lags := r.execSent > r.lastExec+1 && r.tick < r.flight.proposedAt+leastAllowance/2
		if !full && !r.isFilling() && (lags || (inFlight >= r.depth() && !r.isDueAtDistance())) {
			return
		}
		ahead := r.bytesInFlight()
		if ahead >= r.flight.Limit {
			r.flight.reachedAt = r.lastProposed
			return
		}
		if ready.bytes >= r.batchLimit() {
			r.flight.reachedAt = r.lastProposed + 1
		}
		r.recentClients = max(r.pend.active.Len(), r.recentClients*7/8)
		groups := r.selectGroups()
		if len(groups) == 0 && !r.needsEmptyBatch() {
			return
		}
		r.proposeBatch(groups)
		r.slot(r.lastProposed).ahead, r.flight.proposedAt = ahead, r.tick
	}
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
// have keys, the round robin runs over names, and then over the client ids of each name.
//
// An owner may overdraw its credit with one group, and then sits out rounds until it has paid. So all owners get the
// same number of bytes, and yet a single large request does not wait for hundreds of rounds. A debt lapses after two
// timeouts, or the primary would appear to be starving the owner.
//
// The result is valid until the next call.
func (r *Replica) selectGroups() []request.GroupView {
	p := &r.pend
	lim := &r.c.Limits
	p.selected = p.selected[:0]
	count := 0
	size := 4
	most := r.batchLimit()
	p.held = p.held[:0]
	defer func() {
		for _, o := range p.held {
			o.turn = p.active.PushBack(o)
		}
	}()
	for p.active.Len() > 0 {
		o := p.active.Front().Value.(*owner)
		if r.tick >= o.selectedAt+2*r.timeout() {
			o.credit = quantum
		} else if o.credit <= 0 {
			o.credit += quantum
		}
		for o.turn != nil {
			c := o.active.Front().Value.(*client)
			g := c.queue.Front().Value.(*group)
			if o.credit <= 0 {
				p.active.MoveToBack(o.turn)
				break
			}
			passing := r.overtaker(o)
			if passing != nil {
				c = passing.client
				g = passing
			}
			if count > 0 && (count+g.view.Count > lim.MaxBatch || size+4+len(g.view.Raw) > most ||
				(lim.Signed && len(p.selected) == message.MaxSignedGroups)) {
				return p.selected // The batch is full. This owner goes first in the next one.
			}
			if lim.Signed && passing == nil && !r.takeTurn(o, g) {
				p.removeTurn(o)
				p.held = append(p.held, o)
				break
			}
			o.credit -= len(g.view.Raw)
			o.selectedAt = r.tick
			p.dequeue(g)
			g.proposed = r.lastProposed + 1
			count += g.view.Count
			size += 4 + len(g.view.Raw)
			p.selected = append(p.selected, g.view)
			o.flying.add(g, 1)
			if c.turn != nil {
				o.active.MoveToBack(c.turn)
			}
		}
	}
	return p.selected
}

// proposeBatch proposes the groups at the next sequence number. The batch's time may be earlier than that of the
// previous batch; agreedTime makes it monotonic. A proposal is not a vote, so it is sent without waiting for a
// sync. The only exception is RecStarted, which records that this replica has proposed at all and must be durable
// first.
func (r *Replica) proposeBatch(groups []request.GroupView) {
	r.lastProposed++
	r.probe.due = false
	b := message.NewBatch(r.c.Cluster, message.Header{Epoch: r.c.Epoch, N: r.lastProposed, WallUS: r.stamp()}, groups)
	clear(groups) // b has its own copy of the groups.
	var after PersistID
	if r.started == 0 {
		r.started = r.record(Record{Kind: RecStarted})
	}
	if r.started > r.durable {
		after = r.started
	}
	if len(b.Body) > flow.MinWindow { // A backup on a slow link would otherwise take the proposal for lost.
		r.broadcastPace(message.Pace{Sending: uint32(len(b.Body))})
	}
	r.post(Send{To: Everyone, Msg: &message.PrePrepare{View: r.view, Batch: b}, After: after})
	r.acceptBatch(b, true)
}
