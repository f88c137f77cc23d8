package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file implements admission control based on the cluster's measured throughput (protocol.md section 4.1).
//
// The quotas (S18) only bound the memory that pending requests use, and that many requests may take minutes on a
// slow link. A replica therefore also refuses requests that would wait for about as long as the timeout. If it
// admitted them, their clients would retransmit them, and the primary would appear to be starving those clients.

// minBacklog returns the backlog, in bytes, up to which no group is refused because of the expected delay. The
// groups of all backups end up in the primary's queue, so each backup gets only a share.
func (r *Replica) minBacklog() int {
	const bytes = 256 << 10
	if r.isPrimary() {
		return bytes
	}
	return bytes / r.c.N
}

// backlogLimit returns how many bytes of requests from this replica's clients the cluster can execute in good time.
func (r *Replica) backlogLimit() int {
	rate := r.served.Rate()
	if r.isPrimary() && r.flight.Latency < r.flight.Unloaded+r.c.Timeout/8 {
		rate *= 2 // Batches hardly queue yet, so the rate is still rising with the bytes in flight.
	}

	longestWait := r.c.Timeout*3/4 + 2*r.ticksToQuorum()
	return max(rate*int(longestWait), r.minBacklog())
}

// hasStandingQueue reports whether requests remain pending for the given number of ticks while batches are executed.
// Without such a queue, the measured rate reflects the offered load and says nothing about the capacity. Short bursts
// are therefore admitted, as are requests that arrive while the primary is being replaced.
func (r *Replica) hasStandingQueue(ticks uint64) bool {
	// A backup goes by the groups that it watches, because the others that it holds might never be ordered.
	oldest := r.pend.watched.Front()
	if r.isPrimary() {
		oldest = r.pend.all.Front()
	}

	// A costly owner's group is held back on purpose, so its age says nothing about the capacity.
	if oldest == nil || r.isCostly(oldest.Value.(*group).client.owner) {
		return false
	}

	// The wait is measured up to the last executed batch, so it does not grow while the cluster is stalled.
	since := max(oldest.Value.(*group).since, r.timers.servingSince) + r.timers.paused
	return r.timers.executed >= since+ticks
}

// fewOwners is the number of owners that may each have a group pending regardless of its size and of the backlog.
const fewOwners = 4

// admitsBacklog reports whether a group of size bytes from client c would be executed in good time. Even above the
// backlog limit, round-robin scheduling quickly serves owners that have less than their share.
func (r *Replica) admitsBacklog(c *client, size int) bool {
	pend := &r.pend
	if pend.own.bytes <= r.minBacklog() {
		return true
	}

	limit := r.backlogLimit()
	switch {
	case pend.own.bytes <= limit || !r.hasStandingQueue(r.c.Timeout/8+2*r.ticksToQuorum()):
		return true
	case r.isPrimary() && pend.own.bytes <= batchesPerFlight*size:
		return true // Fewer groups would leave the links idle, and a refused one has to cross them again.
	case c.hasLittlePending(size) && pend.own.bytes <= 2*limit:
		return true // A first group may be larger than any share, and other clients may have used up their name's.
	case c.hasLittlePending(size) && size <= smallBytes && pend.ownSmall <= r.minBacklog()/4:
		return true // A few large groups can exceed twice the limit by themselves, and must not lock out the small ones.
	case c.owner.bytes == 0 && pend.ownOwners < fewOwners:
		return true // One name with many client ids can keep the backlog above twice the limit.
	}

	// A share is at most half of the limit. A lone owner thus leaves room for a second one.
	return c.owner.bytes+size <= limit/max(pend.ownOwners, 2)
}

// hasLittlePending reports whether a client has nothing pending, or would have only a tiny part of its name's backlog
// even with another group of the given size. Refusing it would hardly shorten the queue, but would make it pause, and
// all its callers would then start at the back.
//
// The fraction keeps a name's busy clients from qualifying, unless more than 32 are equally busy. The fixed cap keeps
// the exception from growing with the backlog: it is meant for a few small groups, such as a lease's keep-alives.
func (c *client) hasLittlePending(size int) bool {
	return c.pending.count == 0 || c.bytes+size <= min(4*smallBytes, c.owner.bytes/32)
}

// exceedsBacklog reports whether a peer keeps relaying far more than a correct one would admit. It could otherwise
// build a queue at the primary that no group gets through in time, and then have the backups watch the last group.
func (r *Replica) exceedsBacklog(p *peer) bool {
	limit := max(2*r.c.Limits.MaxBatchBytes, r.drained.Rate()*int(2*r.timeout()))
	return p.bytes > limit && r.isPrimary() && r.hasStandingQueue(r.patience())
}

// retryHint returns the number of ticks that a refused client should wait before it retries. This is the time that
// the queue needs to drain to three quarters of its limit, capped at the initial timeout.
func (r *Replica) retryHint() uint64 {
	excess := max(r.pend.own.bytes-r.backlogLimit()*3/4, 0)
	return min(uint64(excess/max(r.served.Rate(), minRate)), r.c.Timeout)
}

const (
	// maxExcuses is the number of times that excuseBacklog may restart a group's fairness timer.
	maxExcuses = 3
	// excuseBytes is how many bytes of the owner's requests must have been executed to justify a restart.
	excuseBytes = 64 << 10
)

// countService charges a batch's costs to their owners, and credits the owners that are waiting here with what it has
// executed for them. It must see the clients' windows from before the batch, because repetitions do not count: the
// primary can make up as many as it likes.
func (r *Replica) countService(e *Executed) {
	r.chargeCosts(e.Costs)

	s := r.peek(e.N)
	if s == nil || s.body(s.committedDigest) == nil {
		r.creditWork(proposals{}, false)
		return
	}

	var useful proposals
	clear(r.pend.counted)
	groups := s.body(s.committedDigest).Groups
	for i := range groups {
		g := &groups[i]
		c := r.pend.client(request.PendingID(g))

		// A group that execution skipped is no service either, since a faulty primary may have forged it. The exception is
		// one with which a client can keep a correct primary busy.
		_, skipped := slices.BinarySearch(e.Skipped, i)
		fresh := !skipped && r.pend.advances(c, g)
		jumps := fresh && r.noteOrder(c, g, s)
		serves := fresh || (skipped && r.wasSkippedUnforeseen(e, i, g))

		if serves && c.owner.requests > 0 {
			c.owner.servedAt = r.tick
			c.owner.served += uint64(len(g.Raw))
		}
		if serves || !skipped {
			r.noteTurn(c.owner, s, len(g.Raw), serves)
		}

		// Any replica can sign requests to rejoin, so they do not show that the cluster is busy. Without keys, a liar can
		// invent new requests, so it gains nothing if repeats count too.
		recorded := fresh && c.known
		switch _, rejoins := g.Rejoin(); {
		case rejoins:
			r.countFutile(c.owner, g)
		case r.c.Limits.Signed && !serves:
		case !r.c.Limits.Signed || recorded || !r.isIdleRepeat(g):
			useful.groups++
			useful.requests += g.Count
			useful.bytes += len(g.Raw)
			if !jumps {
				c.owner.ordered += uint64(g.Count)
			}
		}

		r.pend.removeIdle(c) // The lookup may have created the entry.
	}

	r.creditWork(useful, e.Fired)
	r.measureVotes(s)
}

// excuseBacklog restarts the fairness timers of old groups whose owners are being served in bulk. A burst is
// admitted before any queue has been measured, and on slow links a correct primary may need many timeouts to work
// through it. The groups of all other owners keep their timers, and so move to the front of the watched list.
func (r *Replica) excuseBacklog() {
	r.reviewHeld()

	for {
		r.excuseCostly()

		// A group is considered once it is within one timeout of its deadline.
		since, ok := r.oldestWatched()
		if !ok || r.tick < since+r.patience()-r.timeout() {
			return
		}

		// Without these two limits, a primary could starve one group for ever by ordering a trickle of others from the
		// same owner.
		g := r.pend.oldest()
		o := g.client.owner
		if g.excuses == maxExcuses || o.served-g.ownerServed < excuseBytes {
			return
		}

		g.excuses++
		r.restartTimer(g)
	}
}

// restartTimer restarts the fairness timer of a watched group.
func (r *Replica) restartTimer(g *group) {
	// The cursor of forwardWatched must not follow the group to the back, or it would skip all groups in between.
	if r.pend.nextForward == g.watch {
		r.pend.nextForward = g.watch.Next()
		r.forward(g)
	}

	g.ownerServed = g.client.owner.served
	g.since = r.serviceTime()
	r.pend.watched.MoveToBack(g.watch)
}
