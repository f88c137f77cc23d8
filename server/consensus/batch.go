package consensus

import (
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/message"
)

// quantum is how many bytes a client gains per round of the deficit round robin. It is large enough
// that a round seldom ends without a group, and small enough that many clients share a batch. The
// saved deficit doubles with each round: otherwise a large request would wait for hundreds of
// rounds at a busy primary, which would then look as if it starved the client.
const quantum = 4 << 10

// proposeBatches closes batches at the end of an event-loop iteration (4.2). While fewer
// than Depth own batches are in flight it closes any batch, above that only full ones, so
// that the next batch gathers requests meanwhile. There is no timer. At the end of an epoch it fills
// all numbers that are left, with empty batches if there are no requests.
func (r *Replica) proposeBatches() {
	ready, lim := &r.pend.ready, &r.c.Limits
	for r.normal() && r.isPrimary() && (ready.requests > 0 || r.probe.due || r.isFilling()) {
		r.lastProposed = max(r.lastProposed, r.maxS, r.lastCommitted)
		inFlight := int(r.lastProposed - r.lastCommitted)
		fits := r.freshBytes+lim.MaxBatchBytes <= r.c.WindowBytes
		if !fits || !r.inWindow(r.lastProposed+1) || inFlight >= r.c.Pipeline {
			return
		}
		full := !r.pend.shares.held && (ready.requests >= lim.MaxBatch || ready.bytes >= r.batchLimit())
		if inFlight >= r.depth() && !full && !r.isFilling() && !r.isDueAtDistance() {
			return
		}
		ahead := r.bytesInFlight()
		if inFlight > 1 && ahead >= r.flightLimit() {
			r.flight.reachedAt = r.lastProposed
			return
		}
		if ready.bytes >= r.batchLimit() {
			r.flight.reachedAt = r.lastProposed + 1
		}
		r.recentClients = max(r.pend.active.Len(), r.recentClients*7/8)
		groups := r.selectGroups()
		if len(groups) == 0 && !r.probe.due && !r.isFilling() {
			return
		}
		r.proposeBatch(groups)
		r.slot(r.lastProposed).ahead, r.flight.proposedAt = ahead, r.tick
	}
}

// manyClients is the number of clients per batch from which depth keeps a place free.
const manyClients = 16

// depth returns how many batches that are not full may be in flight. Many clients come back one by one after
// their answers, and a batch for the first few costs as many messages and syncs as one for all. So the last of
// several places waits until as many are back as recent batches had, or until a batch is committed.
func (r *Replica) depth() int {
	if r.recentClients >= manyClients && r.pend.active.Len() < r.recentClients {
		return max(1, r.c.Depth-1)
	}
	return r.c.Depth
}

// selectGroups selects the groups of one batch by deficit round robin over the clients. Where
// clients have keys, the round robin is over names, and then over the client ids of a name. Within
// a client the urgent groups come first, then the oldest. Urgent groups do not come first among all
// clients: a client that sends everything twice would starve the others.
//
// The result is valid until the next call.
func (r *Replica) selectGroups() []request.GroupView {
	p, lim := &r.pend, &r.c.Limits
	p.selected = p.selected[:0]
	count, size, most := 0, 4, r.batchLimit()
	r.updateFloodLimit()
	defer p.readmitFlood()
	for p.active.Len() > 0 {
		o := p.active.Front().Value.(*owner)
		more := max(quantum, o.deficit)
		o.deficit += more
		for o.turn != nil {
			c := o.next()
			g := r.nextGroup(c)
			if len(g.view.Raw) > o.deficit {
				p.active.MoveToBack(o.turn)
				break
			}
			if !r.withinFloodLimit(o, g) {
				p.removeTurn(o)
				p.shares.skippedFlood = o
				break
			}
			if count > 0 && (count+g.view.Count > lim.MaxBatch || size+4+len(g.view.Raw) > most ||
				lim.Signed && len(p.selected) == message.MaxSignedGroups) {
				o.deficit -= more // the batch is full; this client is first in the next one
				return p.selected
			}
			o.deficit -= len(g.view.Raw)
			p.dequeue(g)
			g.proposed = r.lastProposed + 1
			count += g.view.Count
			size += 4 + len(g.view.Raw)
			p.selected = append(p.selected, g.view)
			o.ordered += p.cost(g)
			p.shares.ordered.update(o, ordered)
			if c.turn != nil {
				o.active.MoveToBack(c.turn)
			}
		}
	}
	return p.selected
}

// nextGroup returns a client's next group to propose. An ordinary group that has waited long goes
// before younger urgent ones: a backup may be watching it, and under overload there are always some.
func (r *Replica) nextGroup(c *client) *group {
	g := c.next()
	if e := c.queue.Front(); e != nil && g.urgent {
		if old := e.Value.(*group); old.since < g.since && r.serviceTime() >= old.since+r.timeout()/2 {
			return old
		}
	}
	return g
}

// proposeBatch proposes the groups at the next number. The batch's time may be before that of the
// previous batch: agreedTime makes it monotone. A proposal is no vote, so it leaves at once. Only
// RecStarted, the record that this replica proposed at all, must be durable before the first one.
func (r *Replica) proposeBatch(groups []request.GroupView) {
	r.lastProposed++
	r.probe.due = false
	b := message.NewBatch(r.c.Cluster, message.Header{Epoch: r.c.Epoch, N: r.lastProposed, WallUS: r.wallUS}, groups)
	clear(groups) // b has its own copy
	var after PersistID
	if r.started == 0 {
		r.started = r.record(Record{Kind: RecStarted})
	}
	if r.started > r.durable {
		after = r.started
	}
	r.post(Send{To: Everyone, Msg: &message.PrePrepare{View: r.view, Batch: b}, After: after})
	r.acceptBatch(b, true)
}
