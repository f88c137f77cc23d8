package consensus

import (
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/replica/cputime"
)

// This file shares execution time among owners, if clients have keys (flow-control.md).

const (
	// An owner floods if it has more than flood requests pending, and floodFactor times as many as all others.
	flood       = 512
	floodFactor = 4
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
	// adminUS is the least that an administrative request is expected to take.
	adminUS = 1000
	// A group waits at most restFactor timeouts for its owner's rests, and excuseFactor for its owner's earlier work.
	restFactor, excuseFactor = 5, maxExcuses * (fairFactor - 1)
	// costRules is the first version of the rules under which every backup is known to excuse it.
	costRules = 3
)

func (r *Replica) nowUS() int64 { return int64(r.tick) * TickUS }

func (r *Replica) isCostly(o *owner) bool { return r.nowUS() < o.gauge.CostlyUntil() }

// isFlood reports whether g is part of a flood. Old groups are exempt, because the backups do not excuse floods.
func (r *Replica) isFlood(o *owner, g *group) bool {
	return o.requests > max(flood, floodFactor*(r.pend.requests-o.requests)) && r.serviceTime() < g.since+2*r.timeout()
}

// takeTurn reports whether g may be proposed now, and if so charges its owner.
func (r *Replica) takeTurn(o *owner, g *group) bool {
	p, now, floods := &r.pend, r.nowUS(), r.isFlood(o, g)
	// Any request may turn out to be expensive, so allow only the rate that the backups expect: a full group per tick.
	// A flood raises the mean latency, which must not raise its limit.
	most := request.MaxGroup * int(max(1, 2*r.ticksToQuorum(), min(1+r.timers.latency/8, r.flight.Unloaded)))
	harmless := !floods || p.pacer.Rival(o.name, (int64(r.timers.executed)-25)*TickUS) == ""
	if harmless {
		most = max(most, usualWindow, r.c.ClientWindow)
	}
	bulky := len(g.view.Raw) > usualBytes*g.view.Count && o.flying.bytes >= usualBytes*most
	most, expected := min(most, unproven+max(o.proven, 0)), o.gauge.Expect(now, o.flying.requests)
	if r.execSent > r.lastExec && r.tick >= r.timers.executed+sliceTicks { // Somebody's requests have become expensive.
		most = unproven
	}
	full := bulky || o.flying.requests >= most
	if request.NameOf(o.name) == request.AdminClient && !g.view.All(func([]byte) bool { return true }) {
		expected = max(expected, adminUS*int64(o.flying.requests)) // Ordinary operations are exempt.
	} else if harmless && full && r.c.Cheap != nil && g.view.All(r.c.Cheap) {
		full = false // These requests are the exception: they cannot turn expensive.
	}
	full = full || expected >= int64(sliceTicks+2*r.ticksToQuorum())*TickUS
	rests := now < o.account.RestsUntil() && r.tick >= o.lateUntil
	if rests || (full && r.c.RulesVersion >= costRules && r.tick >= o.dueUntil) {
		// The backups must see progress even if every owner is resting, so propose an empty batch from time to time.
		r.probe.due = r.probe.due || (r.lastProposed <= r.lastExec && r.tick >= r.timers.executed+r.timeout()/4)
		return false
	}
	var cost int64
	if floods {
		cost = cputime.Nominal(g.view.Count, len(g.view.Raw), 1)
	}
	p.pacer.Linger = int64(2+r.timers.latency/4) * TickUS
	p.pacer.Charge(o.name, &o.account, now, cost)
	return true
}

// mayOvertake reports whether g is exempt from its owner's rests. The programs behind a proxy share an owner, and one's
// expensive work must not end another's lease.
func (r *Replica) mayOvertake(o *owner, g *request.GroupView) bool {
	return r.c.Overtakes != nil && o.requests <= maxOvertaken && len(g.Raw) <= 4*smallBytes && g.All(r.c.Overtakes)
}

// overtaker returns a group that a resting owner may have proposed out of turn, or nil. Such groups get a sixteenth of
// the time, and a search that finds none is not repeated within the tick.
func (r *Replica) overtaker(o *owner) *group {
	now := r.nowUS()
	if now >= o.account.RestsUntil() || !r.isCostly(o) || o.passAt >= now+TickUS || o.requests > maxOvertaken {
		return nil
	}
	for c := o.active.Front(); c != nil; c = c.Next() {
		for e := c.Value.(*client).queue.Front(); e != nil; e = e.Next() {
			if g := e.Value.(*group); r.mayOvertake(o, &g.view) {
				o.passAt = max(o.passAt, now) + 16*cputime.Nominal(g.view.Count, len(g.view.Raw), 1)
				return g
			}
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
	p, now := &r.pend, r.nowUS()
	for _, c := range costs {
		o := p.owner(c.Owner)
		occasional := o.requests <= flood && (!o.account.Heavy(now) || o.gauge.StandsOut(now, &c))
		excess := o.gauge.Add(now, &c, occasional)
		if r.isCostly(o) {
			if c.Rival != "" {
				p.pacer.Notice(c.Rival, now)
			}
			p.pacer.Charge(o.name, &o.account, now, excess)
			if c.Excess() > sliceTicks*TickUS {
				o.proven = -o.flying.requests // The requests that were proposed along with these prove nothing.
			}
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
	for e := r.pend.all.Back(); e != nil && len(r.pend.held) > 0 && r.isPrimary(); {
		g, now := e.Value.(*group), r.nowUS()
		e = e.Prev()
		switch o := g.client.owner; {
		case g.place == nil:
		case g.from < 0 && !g.shared && !g.urgent && now < o.account.RestsUntil() && r.hasWorkFor(o, r.c.Timeout/2) &&
			!r.mayOvertake(o, &g.view):
			r.dropIf(g.client, func(_ uint64, of *group) bool { return of == g })
		case r.serviceTime() >= g.arrived+excuseFactor*r.timeout():
			o.lateUntil = r.tick + 1
			o.dueUntil = r.tick + 1
		case r.serviceTime() >= g.arrived+restFactor*r.timeout():
			o.lateUntil = r.tick + 1 // Others can still get in between its slices.
		}
	}
}

// hasWorkFor reports whether a costly owner's pending requests would take more than so many ticks plus two round trips.
func (r *Replica) hasWorkFor(o *owner, ticks uint64) bool {
	return r.isCostly(o) && o.gauge.Expect(r.nowUS(), o.requests) > int64(ticks+2*r.ticksToQuorum())*TickUS
}

// excuseCostly keeps the groups of costly owners from being timed, or from counting as a standing queue, because a
// correct primary holds them back. A faulty one cannot invent this excuse: it covers only the owner whose own signed
// requests this replica has executed for the first time, and has timed itself.
func (r *Replica) excuseCostly() {
	p := &r.pend
	for n := p.all.Len(); n > 0 && r.isCostly(p.all.Front().Value.(*group).client.owner); n-- {
		p.all.MoveToBack(p.all.Front())
	}
	for g := p.oldest(); g != nil; g = p.oldest() {
		age, most := r.serviceTime()-max(g.arrived, r.timers.servingSince), excuseFactor*r.timeout()
		if age >= most || int64(g.since+r.timers.paused)*TickUS >= min(r.nowUS(), g.client.owner.gauge.CostlyUntil()) {
			return
		}
		g.excuses = max(g.excuses, 1+int(maxExcuses*age/most))
		r.releaseWatchQuota(g) // Otherwise the owner could keep the groups of all others from being watched.
		r.restartTimer(g)
	}
}
