package consensus

import (
	"container/list"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// This file decides when pending groups are relayed (protocol.md sections 4.1 and 8.1).
//
// A group that only this replica has is sent to the primary immediately. Any further copy is probably a duplicate,
// and clients cause most of those when the cluster is already overloaded. Further copies therefore draw on a budget
// that is a small fraction of the cluster's throughput.

const (
	// relayBurst is the maximum credit that can be saved up, in bytes.
	relayBurst = 64 << 10
	// maxRelayAgain is the maximum number of groups that are relayed again at one time.
	maxRelayAgain = 64
)

// relayBudget is the budget for relays, and the urgent groups that wait for it.
type relayBudget struct {
	spent  int       // spent is the budget used, in bytes. There is no credit while it is relayBurst or more.
	owners list.List // owners holds each *owner with groups to announce, in round-robin order.
}

// relayRate returns the rate at which the budget is refilled, in bytes per tick. All replicas together may relay a
// quarter of the cluster's throughput, or one burst per busy interval if that is more.
func (r *Replica) relayRate() int {
	return max(r.drained.Rate()/4, relayBurst/int(r.busyInterval()), r.c.N) / r.c.N
}

// mayRelay reports whether the budget has any credit.
func (r *Replica) mayRelay() bool { return r.pend.relays.spent < relayBurst }

// chargeRelay charges the budget for the given number of copies of a group. A large group may overdraw the budget,
// up to a limit. Relays that are sent without credit have their own bounds and add no debt. Otherwise one client
// could renew the debt for ever, and no other client's group would be announced.
func (r *Replica) chargeRelay(bytes, copies int) {
	if r.mayRelay() {
		budget := &r.pend.relays
		maxDebt := r.relayRate() * int(fairFactor*r.timeout())
		budget.spent = min(budget.spent+bytes*copies, relayBurst+maxDebt)
	}
}

// continueRelays refills the budget and announces the groups that are due, taking their owners in turn.
func (r *Replica) continueRelays() {
	budget := &r.pend.relays
	refill := r.relayRate() * int(min(r.timers.elapsed, r.timeout()))
	budget.spent = max(budget.spent-refill, 0)
	if budget.owners.Len() == 0 || !r.takesPart() {
		return
	}

	// While no group is watched, no timer would notice a primary that ignores these. If nothing is being executed
	// either, the links are idle, so enough debt is forgiven for one announcement.
	if r.pend.watched.Len() == 0 && r.tick >= r.timers.executed+r.timeout()/2 {
		budget.spent = min(budget.spent, relayBurst-1)
	}

	// An owner goes to the back after each group, so that one client's retries cannot take the whole budget.
	for skipped := 0; skipped < min(budget.owners.Len(), maxRelayAgain) && r.mayRelay(); {
		o := budget.owners.Front().Value.(*owner)
		budget.owners.MoveToBack(o.announcing)
		if g := o.unannounced.Front().Value.(*group); r.isOverdue(g) {
			r.announce(g)
		} else {
			skipped++
		}
	}
}

// isOverdue reports whether an urgent group seems to be lost or ignored.
func (r *Replica) isOverdue(g *group) bool {
	return !r.isQueuedBehindOthers(g) || r.tick >= g.urgentAt+r.patience()/2
}

// isQueuedBehindOthers reports whether g is large, and other requests of its owner are being executed or a large
// batch is under way. Such a group is more likely to be waiting at the primary than to be lost.
func (r *Replica) isQueuedBehindOthers(g *group) bool {
	size := len(g.view.Raw)
	underWay := r.highest > r.lastExec && r.bytesUnderWay() > size/2

	// The owner's next turn may not come until everything that is pending here has crossed the links.
	servedAt := g.client.owner.servedAt
	turn := min(r.transferTime(r.pend.bytes+r.bodySize), r.timeout()/2)
	beingServed := servedAt > 0 && r.tick < servedAt+turn

	return size > smallBytes && (underWay || beingServed)
}

// forward relays a group to the primary, unless it has already been sent to the current one. The primary must not be
// suspected over a group that it never received.
func (r *Replica) forward(g *group) {
	if g.forwarded || r.isPrimary() {
		return
	}
	g.forwarded = true
	g.relayedAt = r.tick
	g.tries = 0

	// The peer has already waited for a group that it shows, so a witness offers that at once. It does so for only one
	// group of an owner, or a faulty peer could build up a backlog of offers too.
	offers := g.from >= 0 && isSmall(&g.view) && g.client.owner.queue.Len() == 1
	if offers {
		g.offeredAt = r.serviceTime()
	}
	r.send(r.primary(), &message.Relay{Group: g.view, Offer: offers})
}

// makeUrgent has all replicas watch a group. If only one replica watched it,
// a primary that ignored the group would never be replaced.
func (r *Replica) makeUrgent(g *group) {
	// A further retry suggests that a relay was lost, unless the group is still waiting to be announced. Clients can
	// retry as often as they like, so these relays are limited by time as well as by the budget.
	if g.urgent {
		if g.unannounced == nil && r.tick >= g.relayedAt+r.c.RetryFirst && r.mayRelay() {
			r.relayAgain(g)
		}
		return
	}

	g.urgent = true
	g.urgentAt = r.tick
	if r.mayRelay() && r.isOverdue(g) {
		r.announce(g)
	} else {
		r.pend.deferAnnouncement(g)
	}
}

// announce watches an urgent group. It asks all others to do so too, unless the group is large and this replica is the
// primary.
func (r *Replica) announce(g *group) {
	r.pend.cancelAnnouncement(g)

	// watch would forward the group to the primary. If it is large, the broadcast below has to be enough.
	size := len(g.view.Raw)
	g.forwarded = g.forwarded || size > smallBytes
	r.watch(g)

	if size > smallBytes && r.isPrimary() && r.normal() {
		return // The primary's bandwidth is the scarcest, and its proposal will carry the group anyway.
	}

	g.forwarded = true
	g.relayedAt = r.tick
	g.broadcastAt = r.tick
	r.send(Everyone, &message.Relay{Group: g.view, Watch: true})
	r.chargeRelay(size, 2*(r.c.N-1)) // Each receiver also forwards it.
}

// deferAnnouncement queues an urgent group until it is overdue and the budget allows it.
func (p *pending) deferAnnouncement(g *group) {
	o := g.client.owner
	g.unannounced = o.unannounced.PushBack(g)
	if o.announcing == nil {
		o.announcing = p.relays.owners.PushBack(o)
	}
}

// cancelAnnouncement undoes deferAnnouncement. It does nothing if g is not waiting to be announced.
func (p *pending) cancelAnnouncement(g *group) {
	if g.unannounced == nil {
		return
	}
	o := g.client.owner
	o.unannounced.Remove(g.unannounced)
	g.unannounced = nil
	if o.unannounced.Len() == 0 {
		p.relays.owners.Remove(o.announcing)
		o.announcing = nil
	}
}

// relayAgain resends a pending group to the primary if the last copy seems to be lost. An urgent group also goes to
// all replicas from time to time, since one of them may have restarted and stopped watching it. A replica that
// accuses the primary, or has left its view, sends every group to all, so that they can judge for themselves.
func (r *Replica) relayAgain(g *group) {
	// A group that is probably in the primary's queue gets at least a timeout, since another copy would only compete
	// with the batches ahead of it.
	size := len(g.view.Raw)
	wait := r.lossTimeout(r.primary(), size, g.tries)
	if r.isQueuedBehindOthers(g) {
		wait = max(wait, r.timeout()<<min(g.tries, 1))
	}
	if g.forwarded && r.tick < g.relayedAt+wait {
		return
	}

	reminderDue := g.urgent && !r.isPrimary() && r.tick >= g.broadcastAt+r.timeout()/2
	switch {
	case r.status == message.Changing, r.accuses(), reminderDue && r.mayRelay():
		g.broadcastAt = r.tick
		r.send(Everyone, &message.Relay{Group: g.view, Watch: true})
		r.chargeRelay(size, r.c.N-1)
	case r.isPrimary():
		return
	default:
		r.send(r.primary(), &message.Relay{Group: g.view, Watch: g.urgent})
		r.chargeRelay(size, 1)
	}

	g.forwarded = true
	g.relayedAt = r.tick
	g.tries++
}

// relayPending resends the oldest watched groups, as far as the budget allows. The parameter anyway is the
// approximate number of bytes to send even if the budget has no credit.
func (r *Replica) relayPending(anyway int) {
	count := 0
	for e := r.pend.watched.Front(); e != nil && count < maxRelayAgain && (anyway > 0 || r.mayRelay()); e = e.Next() {
		g := e.Value.(*group)
		r.relayAgain(g)
		anyway -= len(g.view.Raw)
		count++
	}
}

// relayStarved relays the oldest groups again if one has waited for longer than the timeout. The primary may never
// have received it, or may have had no room for it, and would be suspected after fairFactor timeouts. These relays
// therefore do not wait for the budget.
func (r *Replica) relayStarved() {
	since, ok := r.oldestWatched()
	if !ok || r.tick < since+r.timeout() || r.tick < r.timers.relay {
		return
	}

	r.timers.relay = r.tick + r.timeout()/2
	r.relayPending(relayBurst / 4)

	// The deadline has been extended on the assumption that the links are slow. A trial shows whether they are.
	if r.patience() > fairFactor*r.timeout() {
		r.startTrial()
	}
}

// forwardAgain starts forwarding all watched groups to the primary, which may have none of them because it has just
// taken over or has just reconnected.
func (r *Replica) forwardAgain() {
	for e := r.pend.all.Front(); e != nil; e = e.Next() {
		e.Value.(*group).forwarded = false
	}

	r.pend.nextForward = r.pend.watched.Front()
	r.forwardWatched()
}

// forwardWatched forwards the next watched groups, at a pace that covers all of them in about a quarter of the
// timeout. It skips none, since the primary would be suspected over a group that it never received.
func (r *Replica) forwardWatched() {
	pend := &r.pend
	if pend.nextForward == nil || !r.normal() {
		return
	}

	perTick := max(maxRelayAgain, 4*pend.watched.Len()/int(r.timeout()))
	for k := 0; k < perTick && pend.nextForward != nil; k++ {
		g := pend.nextForward.Value.(*group)
		pend.nextForward = pend.nextForward.Next()
		r.forward(g)
	}
}
