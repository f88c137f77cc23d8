package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/cputime"
)

// This file shares execution time among owners, if clients have keys (flow-control.md).
//
// Committed batches are executed in order, so the only way to share their time is for the primary to choose what it
// proposes (takeTurn). It keeps the work that is ahead of a newcomer short, and otherwise gives the time to whoever has
// work. An owner rests only after a turn that could not be kept short. Every replica measures what each owner's
// requests cost (chargeCosts), so that the backups can tell a justified delay from starvation (excuseCostly).
//
// An owner whose turns stay just below turnTicks never rests. It can make each request of a light name wait for that
// long, and several such owners add up.

const (
	// An owner floods if it has more than flood requests pending, and floodFactor times as many as all others.
	flood       = 512
	floodFactor = 4
	// A light name restrains the others if it was active no more than rivalTicks before the last executed batch.
	rivalTicks = 25
	// unproven is the number of requests that an owner may have in flight before their cost is known.
	unproven = 32
	// usualWindow is the number that it may have in flight later, unless the client window or the latency calls for more.
	usualWindow = 1024
	// usualBytes per request of that limit may be in flight, since a large request may hold the work of many.
	usualBytes = 512
	// maxOvertaken is the number of pending requests above which an owner's queues are too long to search.
	maxOvertaken = 2 * usualWindow
	// sliceTicks bounds the expected work that an owner has in flight, since nothing can overtake a proposal.
	sliceTicks = 5
	// sharedTicks bounds that of all owners together while a light name is active.
	sharedTicks = 3
	// turnTicks is the longest turn that causes no rest. It exceeds a slice, because a signed group cannot be split.
	turnTicks = 2 * sliceTicks
	// leastBatches is the number of batches in flight that keep the executor busy: one runs while the next is ordered.
	leastBatches = 2
	// adminUS is the least that an administrative request is expected to take.
	adminUS = 1000
	// restFactor is the number of timeouts for which a group may wait for its owner's rests.
	restFactor = 5
	// excuseFactor is the number of timeouts for which it may wait for its owner's earlier work.
	excuseFactor = maxExcuses * (fairFactor - 1)
	// costRules is the first version of the rules under which every backup is known to excuse such waits.
	costRules = 3
)

// nowUS returns the monotonic clock in microseconds, the unit of package cputime.
func (r *Replica) nowUS() int64 { return int64(r.tick) * TickUS }

// flightUS converts a limit on the work in flight to microseconds. Proposals also spend time on the network, so the
// limit grows with the distance.
func (r *Replica) flightUS(ticks uint64) int64 { return int64(ticks+2*r.ticksToQuorum()) * TickUS }

// isCostly reports whether this replica has lately found the owner's requests to be far slower than ordinary ones.
func (r *Replica) isCostly(o *owner) bool { return r.nowUS() < o.gauge.CostlyUntil() }

// isFlood reports whether g is part of a flood. Old groups are exempt, because the backups do not excuse floods.
func (r *Replica) isFlood(o *owner, g *group) bool {
	others := r.pend.requests - o.requests
	return o.requests > max(flood, floodFactor*others) && r.serviceTime() < g.since+2*r.timeout()
}

// takeTurn reports whether g may be proposed now, and if so charges its owner. Two rules can hold the group back: one
// makes up for a turn of the owner that was too long, and the other bounds the time that it is about to use.
func (r *Replica) takeTurn(o *owner, g *group) bool {
	floods := r.isFlood(o, g)
	if r.mustRest(o) || r.hasTooMuchInFlight(o, g, floods) {
		r.showProgressWhileHolding()
		return false
	}

	r.chargeTurn(o, g, floods)
	return true
}

// mustRest reports whether an owner is pausing because its last turn held up a light name. The rest is suspended
// while one of its groups is late (see reviewHeld).
func (r *Replica) mustRest(o *owner) bool {
	return r.nowUS() < o.account.RestsUntil() && r.tick >= o.lateUntil
}

// hasTooMuchInFlight reports whether g has to wait until more of its owner's proposed requests have been executed.
// Nothing can overtake a proposal, so whatever one owner has in flight delays the next request of every other.
func (r *Replica) hasTooMuchInFlight(o *owner, g *group, floods bool) bool {
	// Even the cheapest requests take time to order.
	contended := r.hasLightRival(o)
	restrained := floods && contended
	if restrained && cputime.Nominal(o.flying.requests, o.flying.bytes, o.flying.groups) >= r.flightUS(sharedTicks) {
		return true
	}

	// Holding any other group back could cost this primary its view if the backups do not know the excuse, or if the
	// excuse has run out.
	if r.c.RulesVersion < costRules || r.tick < o.dueUntil {
		return false
	}

	// Work whose cost is known is limited to one slice of time.
	work := r.workInFlightUS(o, g)
	if work >= r.flightUS(sliceTicks) || (contended && r.fillsSharedSlice(work)) {
		return true
	}

	// Any request may turn out to be expensive, so the number and the size of the requests are limited too.
	window := r.ownerWindow(restrained)
	tooMany := o.flying.requests >= r.trustedWindow(o) || o.flying.requests+g.view.Count > window
	tooBulky := len(g.view.Raw) > usualBytes*g.view.Count && o.flying.bytes >= usualBytes*window
	if !tooMany && !tooBulky {
		return false
	}

	// Operations that the application declares to be cheap are the exception, since they cannot turn expensive.
	exempt := r.c.Cheap != nil && g.view.All(r.c.Cheap)
	return !exempt
}

// fillsSharedSlice reports whether an owner with the given work in flight has used up its part of the slice that the
// costly owners share. That is so if the slice would be full once each of them had as much in flight, or all that it
// has pending. What one does not need thus goes to the others, and an owner with nothing in flight never waits.
func (r *Replica) fillsSharedSlice(work int64) bool {
	if work == 0 {
		return false
	}

	var total int64
	for _, o := range r.pend.costly {
		total += min(work, o.gauge.Expect(r.nowUS(), o.requests))
	}
	return total >= r.flightUS(sharedTicks)
}

// workInFlightUS returns how long the requests that an owner has in flight are expected to take, or 0 if there is no
// reason to think that they are expensive. g is the owner's next group.
func (r *Replica) workInFlightUS(o *owner, g *group) int64 {
	expected := o.gauge.Expect(r.nowUS(), o.flying.requests)

	// Administration is taken to be expensive even before it has been measured. An administrator's ordinary operations
	// are treated like anybody else's.
	anyOperation := func([]byte) bool { return true }
	if request.NameOf(o.name) == request.AdminClient && !g.view.All(anyOperation) {
		return max(expected, adminUS*int64(o.flying.requests))
	}
	return expected
}

// hasLightRival reports whether another name, which needs little time, has been active lately. The period is counted
// back from the last executed batch, so that a name is not forgotten while it waits for a slow one.
func (r *Replica) hasLightRival(o *owner) bool {
	sinceUS := (int64(r.timers.executed) - rivalTicks) * TickUS
	return r.pend.pacer.Rival(o.name, sinceUS) != ""
}

// ownerWindow returns how many requests an owner may have in flight once they have proved to be cheap. An owner is
// restrained if it floods while a light name is active.
func (r *Replica) ownerWindow(restrained bool) int {
	// Even a flood gets the rate that the backups expect: a full group for each tick that a batch is in flight. It
	// raises the mean latency, which must not raise its own limit, so the mean is capped by the latency without load.
	latency := min(1+r.timers.latency/8, r.flight.Unloaded)
	ticksInFlight := max(leastBatches, 2*r.ticksToQuorum(), latency)
	window := request.MaxGroup * int(ticksInFlight)

	if restrained {
		return window
	}

	// An application whose requests can be very expensive has small batches, and more of them would only queue.
	usual := min(max(usualWindow, r.c.ClientWindow), leastBatches*r.c.Limits.MaxBatch)
	return max(window, usual)
}

// trustedWindow returns how much of its window an owner may use now. As in TCP's slow start, the owner begins with a
// few requests, and earns another for each one that is executed.
func (r *Replica) trustedWindow(o *owner) int {
	// If execution is stuck on a batch, somebody's requests have become expensive. Whose they are is known only once
	// the batch ends, so until then no owner is trusted. The time between two batches does not count, or slow links
	// would hold every owner of small requests to a trickle.
	if r.execSent > r.lastExec && r.tick >= max(r.timers.executed, r.timers.handed)+sliceTicks {
		return unproven
	}
	return unproven + max(o.proven, 0)
}

// showProgressWhileHolding schedules an empty batch if nothing has been executed for a while. The backups must see
// progress even if every owner is held back, or they would accuse the primary.
func (r *Replica) showProgressWhileHolding() {
	idle := r.lastProposed <= r.lastExec
	if idle && r.tick >= r.timers.executed+r.timeout()/4 {
		r.probe.due = true
	}
}

// chargeTurn charges an owner for a group that is about to be proposed.
func (r *Replica) chargeTurn(o *owner, g *group, floods bool) {
	// Expensive requests are paid for once they have been measured (chargeCosts). A flood of cheap ones would never
	// show up there, and would pass for a light name, so it pays their nominal cost in advance.
	var cost int64
	if floods {
		cost = cputime.Nominal(g.view.Count, len(g.view.Raw), 1)
	}

	// Even a charge of zero matters, because it tells the pacer that a light name is active. A client is silent while
	// it awaits its answer, so the name stays active for a little over twice the mean latency.
	pacer := &r.pend.pacer
	pacer.Linger = int64(2+r.timers.latency/4) * TickUS
	pacer.Charge(o.name, &o.account, r.nowUS(), cost, 0)
}

// mayOvertake reports whether g is exempt from its owner's rests. The programs behind a proxy share an owner, and one
// program's expensive work must not end another's lease.
func (r *Replica) mayOvertake(o *owner, g *request.GroupView) bool {
	return r.c.Overtakes != nil && o.requests <= maxOvertaken && len(g.Raw) <= 4*smallBytes && g.All(r.c.Overtakes)
}

// overtaker returns a group of a resting owner that may be proposed out of turn, or nil. Such groups get a sixteenth of
// the time, and a search that finds none is not repeated within the tick.
func (r *Replica) overtaker(o *owner) *group {
	now := r.nowUS()
	restsForCost := now < o.account.RestsUntil() && r.isCostly(o)
	if !restsForCost || o.passAt >= now+TickUS || o.requests > maxOvertaken {
		return nil
	}

	for e := o.queue.Front(); e != nil; e = e.Next() {
		if g := e.Value.(*group); r.mayOvertake(o, &g.view) {
			o.passAt = max(o.passAt, now) + 16*cputime.Nominal(g.view.Count, len(g.view.Raw), 1)
			return g
		}
	}

	o.passAt = now + TickUS
	return nil
}

// chargeCosts records what this replica has measured while it executed a batch.
func (r *Replica) chargeCosts(costs []cputime.Cost) {
	if r.c.RulesVersion < costRules {
		return
	}

	now := r.nowUS()
	r.pend.costly = slices.DeleteFunc(r.pend.costly, func(o *owner) bool { return !r.isCostly(o) })
	for _, cost := range costs {
		// A single expensive request, such as a large deletion, may be forgiven. A sustained load may not.
		o := r.pend.owner(cost.Owner)
		occasional := o.requests <= flood && (!o.account.Heavy(now) || o.gauge.StandsOut(now, &cost))
		excess := o.gauge.Add(now, &cost, occasional)
		overrun := o.work.Add(cost.Requests, o.flying.requests, excess, r.flightUS(turnTicks))

		// The backups excuse the rests of costly owners only, so a measurement must not make any other owner rest.
		if !r.isCostly(o) {
			continue
		}
		if !slices.Contains(r.pend.costly, o) {
			r.pend.costly = append(r.pend.costly, o)
		}

		// Reads do not pass through the core, so this is how the pacer learns that a reader wants the time.
		if cost.Rival != "" {
			r.pend.pacer.Notice(cost.Rival, now)
		}
		r.pend.pacer.Charge(o.name, &o.account, now, excess, overrun)

		// After a long batch, the owner has to earn its window again. The requests that are already in flight prove
		// nothing, so the count reaches zero only when they have been executed.
		if cost.Excess() > r.flightUS(sliceTicks) {
			o.proven = -o.flying.requests
		}
	}
}

// resetAccounts starts the owners' accounts afresh for a new view or epoch. A backup cannot enforce its rests, so they
// add up during a long load, and would pause the owner for seconds if the backup became the primary. The gauges are
// kept, so a costly owner soon rests again.
func (r *Replica) resetAccounts() {
	for _, o := range r.pend.owners { //maporder: each owner is reset independently
		o.account = cputime.Account{}
	}
}

// reviewHeld releases the owners whose groups near their deadline. That would let a large backlog stall everybody, so
// it first drops the excess that was admitted before its cost was known, unless a backup may be waiting for it.
func (r *Replica) reviewHeld() {
	// The walk goes backwards, so that an owner loses its newest groups and keeps those that have waited longest.
	for e := r.pend.all.Back(); e != nil && len(r.pend.held) > 0 && r.isPrimary(); {
		g := e.Value.(*group)
		e = e.Prev() // g may be removed from the list below.

		// A release lasts for one tick, so it lapses by itself once the late group has been proposed.
		switch o := g.client.owner; {
		case g.place == nil: // The group has already been proposed.
		case r.isDroppableExcess(g):
			r.dropIf(g.client, func(_ uint64, of *group) bool { return of == g })
		case r.serviceTime() >= g.arrived+excuseFactor*r.timeout():
			o.lateUntil = r.tick + 1
			o.dueUntil = r.tick + 1
		case r.serviceTime() >= g.arrived+restFactor*r.timeout():
			o.lateUntil = r.tick + 1 // Others can still get in between its slices.
		}
	}
}

// isDroppableExcess reports whether a queued group is part of a resting owner's excessive backlog, and no backup is
// known to have it. A backup that watched a dropped group would accuse the primary of starving it.
func (r *Replica) isDroppableExcess(g *group) bool {
	o := g.client.owner
	onlyHere := g.from < 0 && !g.shared && !g.urgent
	rests := r.nowUS() < o.account.RestsUntil()
	return onlyHere && rests && r.hasWorkFor(o, r.c.Timeout/2) && !r.mayOvertake(o, &g.view)
}

// hasWorkFor reports whether a costly owner's pending requests would take longer than the given number of ticks plus
// two round trips.
func (r *Replica) hasWorkFor(o *owner, ticks uint64) bool {
	return r.isCostly(o) && o.gauge.Expect(r.nowUS(), o.requests) > r.flightUS(ticks)
}

// excuseCostly restarts the timers of costly owners' groups, up to a limit, and keeps those groups from hiding a
// standing queue, because a correct primary holds them back. A faulty one cannot invent this excuse: it covers only the
// owner whose own signed requests this replica has executed for the first time, and has timed itself.
func (r *Replica) excuseCostly() {
	pend := &r.pend

	// hasStandingQueue looks only at the first group, so a costly one there would hide the queue behind it.
	for n := pend.all.Len(); n > 0 && r.isCostly(pend.all.Front().Value.(*group).client.owner); n-- {
		pend.all.MoveToBack(pend.all.Front())
	}

	for g := pend.oldest(); g != nil; g = pend.oldest() {
		// The excuse runs out, so that even a costly owner cannot be starved for ever.
		age := r.serviceTime() - max(g.arrived, r.timers.servingSince)
		maxAge := excuseFactor * r.timeout()
		if age >= maxAge {
			return
		}

		// A timer is restarted only if the owner has been costly since it started. One that has just been restarted
		// fails this test too, which ends the loop.
		startedUS := int64(g.since+r.timers.paused) * TickUS
		if startedUS >= min(r.nowUS(), g.client.owner.gauge.CostlyUntil()) {
			return
		}

		// The time that is excused here uses up the restarts of excuseBacklog, so the two cannot be added together.
		g.excuses = max(g.excuses, 1+int(maxExcuses*age/maxAge))
		r.releaseWatchQuota(g) // Otherwise the owner could keep the groups of all others from being watched.
		r.restartTimer(g)
	}
}
