package consensus

import "github.com/pbft-go/pbft/internal/request"

// Admission by what the cluster drains (docs/protocol.md section 4.1).
//
// The quotas of S18 bound the memory of pending requests, which may be minutes of work on a thin
// link. So a replica also refuses requests that would wait for about as long as the timeout: they
// would only be sent again, and look as if the primary starved them.

// minBacklog returns the size of the pending groups up to which none is refused for the delay. The
// groups of all backups meet in the primary's queue, so each has a share.
func (r *Replica) minBacklog() int {
	const bytes = 256 << 10
	if r.isPrimary() {
		return bytes
	}
	return bytes / r.c.N
}

// backlogLimit returns how many bytes of this replica's clients the cluster serves in good time.
func (r *Replica) backlogLimit() int {
	rate := r.served.rate()
	if f := &r.flight; r.isPrimary() && f.latency < f.unloaded+r.c.Timeout/8 {
		rate *= 2 // batches hardly queue yet, so the rate is still rising with the bytes in flight
	}
	return max(rate*int(r.c.Timeout*3/4+2*r.ticksToQuorum()), r.minBacklog())
}

// hasStandingQueue reports whether requests stay pending although batches are executed. Without
// such a queue the measured rate is that of the load, and says nothing about the capacity. So a
// short burst is admitted, and so is what arrives while the primary is being replaced.
func (r *Replica) hasStandingQueue() bool {
	e := r.pend.all.Front()
	if e == nil {
		return false
	}
	since := max(e.Value.(*group).since, r.timers.servingSince) + r.timers.paused
	return r.timers.executed >= since+r.c.Timeout/8+2*r.ticksToQuorum()
}

// fewOwners is the number of owners that may have a group pending, whatever its size and the backlog.
const fewOwners = 4

// admitsBacklog reports whether a client's group of this size would be served in good time.
// Beyond the limit, round robin still serves those soon that have less than their share.
func (r *Replica) admitsBacklog(c *client, size int) bool {
	p := &r.pend
	if p.own.bytes <= r.minBacklog() {
		return true
	}
	limit := r.backlogLimit()
	switch {
	case p.own.bytes <= limit || !r.hasStandingQueue():
		return true
	case r.isPrimary() && p.own.bytes <= batchesPerFlight*min(size, request.MaxGroupBytes):
		return true // with fewer groups of this size, the links would fall idle
	case c.pending.count == 0 && p.own.bytes <= 2*limit:
		return true // its group may be larger than any share, or its name may have a busy client
	case c.owner.bytes == 0 && p.ownOwners < fewOwners:
		return true // one name with many client ids can keep the backlog above twice the limit
	}
	return c.owner.bytes+size <= limit/(p.ownOwners+1)
}

// retryHint returns after how many ticks a refused client should ask again: when the queue has
// drained to three quarters of its limit.
func (r *Replica) retryHint() uint64 {
	excess := max(r.pend.own.bytes-r.backlogLimit()*3/4, 0)
	return min(uint64(excess/max(r.served.rate(), minRate)), r.c.Timeout)
}

const (
	// maxExcuses is how often the fairness timer of a group may start again.
	maxExcuses = 3
	// excuseBytes is how much of an owner's must have been executed for that.
	excuseBytes = 64 << 10
)

// excuseBacklog restarts the fairness timers of old groups whose owners are being served in bulk. A
// burst is admitted before any queue is measured, and on thin links a correct primary may need many
// timeouts to work it off. The groups of all other owners keep their timers, and so come to the front.
func (r *Replica) excuseBacklog() {
	p := &r.pend
	for {
		since, ok := r.oldestWatched()
		if !ok || r.tick < since+(fairFactor-1)*r.timeout() {
			return
		}
		g := p.watched.Front().Value.(*group)
		o := g.client.owner
		inBulk := o.served-g.ownerServed >= excuseBytes && r.tick < o.servedAt+r.timeout()
		if g.excuses == maxExcuses || !inBulk || !g.forwarded {
			return
		}
		if p.nextForward == g.watch {
			p.nextForward = g.watch.Next()
		}
		g.excuses, g.ownerServed, g.since = g.excuses+1, o.served, r.serviceTime()
		p.watched.MoveToBack(g.watch)
	}
}
