package consensus

import (
	"maps"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus/flow"
)

// This file checks that the primary does not pass a small group over in favour of later numbers of the same client id
// (flow-control.md section 8.4). All callers of a proxy share one id, so a liar could otherwise ignore one of them and
// use the others as its excuse. A correct primary does the opposite however busy it is (flow_order.go), so this check
// knows no excuse for a load, only for a costly owner.

const (
	// maxJumps is the number of times that later numbers must have gone first before a backup accuses the primary. A
	// correct one may do so once, at the end of a pause (pausesOvertaking), or before it has read what it was offered.
	maxJumps = 2

	// An offer is repeated offerRepeats times, repeatTicks apart. A primary that has had to refuse many relays of a peer
	// drops the next ones unread for a shorter time than that.
	offerRepeats = 3
	repeatTicks  = 3 * turnReviewTicks
)

// jumps is what a backup has seen of the order in which the primary serves each client id.
type jumps struct {
	// of holds the clients whose later numbers have been executed while a small group is being watched. It is pruned on
	// each review, so it has no more entries than there are watched groups.
	of      map[*client]*jumped
	broken  bool // broken reports whether the last review has found a group that was passed over for good.
	reviews flow.Throttle
}

// jumped is the record of a client's lowest small group that later numbers have passed. It starts afresh whenever a
// lower number is executed or watched, because the primary may have had room for only that one.
type jumped struct {
	group     *group
	offeredAt uint64 // offeredAt is the serviceTime at which the group was sent to the primary again, or 0.
	repeats   uint64 // repeats is the number of times that the offer has been repeated.
	count     int    // count is the number of times that later numbers have gone first in spite of that.

	// A batch adds to the count only if it is above afterBatch, and was composed after afterTick. The latter is 0 for as
	// long as proposals may predate the offer.
	afterBatch, afterTick uint64
}

// hasStrictTurns reports whether every correct primary is known to keep the order that this file checks.
func (r *Replica) hasStrictTurns() bool {
	return r.c.Limits.Signed && r.c.RulesVersion >= rules.StrictTurnsSince
}

// noteOrder records that the batch at s has executed a new group of a client. It reports whether that group has jumped
// ahead of one that the primary is known to have.
func (r *Replica) noteOrder(c *client, g *request.GroupView, s *slot) bool {
	number := g.FirstNumber()
	c.maxExecuted = max(c.maxExecuted, number)

	r.forgetJumpsAbove(c, number)
	j := r.pace.jumps.of[c]
	if j == nil {
		return false
	}

	// A batch that was accepted in the tick afterTick itself is dated one tick later, and must not count.
	if j.afterTick != 0 && s.n > j.afterBatch && r.composedAt(s) > j.afterTick+1 {
		j.count++
		r.awaitJump(j)
	}
	return j.offeredAt != 0
}

// forgetJumpsAbove drops a client's record if it concerns the given number or a later one.
func (r *Replica) forgetJumpsAbove(c *client, number uint64) {
	if j := r.pace.jumps.of[c]; j != nil && number <= j.group.view.FirstNumber() {
		delete(r.pace.jumps.of, c)
	}
}

// awaitJump lets only the batches count that this replica has yet to hear of. On a thin link, it may learn that a batch
// is committed long before it receives the proposal.
func (r *Replica) awaitJump(j *jumped) {
	j.afterBatch = r.lastCommitted
	j.afterTick = r.tick
}

// checkOrder accuses a primary that keeps ordering a client's later numbers before a small group.
func (r *Replica) checkOrder() {
	all := &r.pace.jumps
	if r.hasStrictTurns() && all.reviews.Allow(r.tick, turnReviewTicks) {
		r.findJumped()
		all.broken = r.reviewJumped()
	}
	if all.broken {
		r.grounds.timer = TooSlow
	}
}

// wasJumped reports whether a correct primary owes g precedence over later numbers, of which some have been executed.
func (r *Replica) wasJumped(g *group) bool {
	c := g.client
	number := g.view.FirstNumber()
	waits := g.watch != nil && number < c.maxExecuted && c.pending.get(number) != nil && !c.closed(number)

	// Without an entry in the client table, nothing closes a number, so the client could repeat lower ones for ever.
	return waits && isSmall(&g.view) && c.known && !r.isCostly(c.owner)
}

// findJumped gives each client whose groups have been passed a record for the lowest of them.
func (r *Replica) findJumped() {
	all := &r.pace.jumps
	maps.DeleteFunc(all.of, func(_ *client, j *jumped) bool { return !r.wasJumped(j.group) })

	for e := r.pend.watched.Front(); e != nil; e = e.Next() {
		g := e.Value.(*group)
		if !r.wasJumped(g) {
			continue
		}

		if all.of == nil {
			all.of = map[*client]*jumped{}
		}
		if j := all.of[g.client]; j == nil || g.view.FirstNumber() < j.group.view.FirstNumber() {
			all.of[g.client] = &jumped{group: g}
		}
	}
}

// reviewJumped offers the groups that have records once more, and reports whether that has failed for any.
func (r *Replica) reviewJumped() (broken bool) {
	now := r.serviceTime()
	lag := r.paceLimit(lapShare)
	grace := r.grace(r.bodySize)

	offers := 0
	for e := r.pend.watched.Front(); e != nil && len(r.pace.jumps.of) > 0; e = e.Next() {
		g := e.Value.(*group)
		j := r.pace.jumps.of[g.client]

		switch {
		case j == nil || j.group != g:
		case j.offeredAt == 0:
			// Requests that take different paths overtake each other all the time, and soon arrive all the same.
			overdue := now >= max(g.arrived, r.timers.servingSince)+r.paceLimit(pauseShare)
			if overdue && offers < maxRelayAgain {
				r.offer(g)
				offers++
				j.offeredAt = now
			}
		case g.from < 0 && g.broadcastAt == 0:
			// The fault may lie with this replica's own link, until the witnesses have forwarded the group too.
			r.show(g)
			j.offeredAt = now
		case j.repeats < offerRepeats:
			if now >= j.offeredAt+(j.repeats+1)*repeatTicks && offers < maxRelayAgain {
				r.send(r.primary(), &message.Relay{Group: g.view, Offer: true})
				offers++
				j.repeats++
			}
		case j.afterTick != 0:
			broken = broken || j.count >= maxJumps
		case now >= j.offeredAt+lag+grace:
			r.awaitJump(j)
		case grace > lag:
			r.startTrial() // The grace assumes that the links are slow, until a trial shows otherwise.
		}
	}
	return broken
}
