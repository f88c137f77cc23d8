package consensus

import (
	"bytes"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus/flow"
)

// This file decides which waits the pace check excuses (flow-control.md section 8.2). A primary can invent batches,
// repeat old requests and claim to be busy. What it cannot invent is useful work: requests that clients have signed,
// and that are executed for the first time.

const (
	// A cluster counts as saturated from these rates on, which are half of what a slow processor reaches.
	groupsPerTick   = 12
	requestsPerTick = 512
	bytesPerTick    = 128 << 10

	// creditBatches is the number of batches whose credit can be saved up. A saturated cluster executes in bursts.
	creditBatches = 32
)

// work is the account of the useful work that a primary has ordered.
type work struct {
	credit    uint64 // credit is the time, in fine steps, for which that work still explains any wait.
	executing uint64 // executing counts the ticks that this replica has spent on executing the next batch.
	bulky     bool   // bulky reports whether the last batch earned more for its transfer than for its processing.
	doubt     uint64 // doubt counts the late ticks that such batches have excused since the last trial.
	repeats   flow.Repeats
}

// isSaturated reports whether useful work explains why requests are waiting.
func (r *Replica) isSaturated() bool { return r.pace.work.credit >= fine }

// isOccupied reports whether this replica's own executor has been busy with one batch for at least a whole tick.
func (r *Replica) isOccupied() bool { return r.pace.work.executing > 0 }

// spendCredit lets the elapsed ticks use up the credit.
func (r *Replica) spendCredit() {
	w := &r.pace.work
	w.credit -= min(w.credit, r.timers.elapsed*fine)
	if r.execSent > r.lastExec {
		w.executing += r.timers.elapsed
	}
}

// creditWork values the useful part of an executed batch. It pays off the primary's debt, and the rest is credit.
func (r *Replica) creditWork(useful proposals, firedTimers bool) {
	p := &r.pace
	executing := p.work.executing
	p.work.executing = 0
	if useful.groups == 0 && !firedTimers {
		return
	}

	nominal := useful.groups*fine/groupsPerTick + useful.requests*fine/requestsPerTick + useful.bytes/(bytesPerTick/fine)
	processing := uint64(nominal) + 2*executing*fine
	transfer := min(r.deliveryTime(uint64(useful.bytes)), linkFactor*r.slowestBroadcast(useful.bytes*fine))
	value := (processing + transfer) << r.leniency()
	p.work.bulky = transfer > processing

	// If the settings keep batches small, requests queue for them long before any processor or link is busy.
	if 2*useful.requests > r.c.Limits.MaxBatch {
		value = max(value, p.allowed*fine)
	}

	repaid := min(p.debt, value)
	p.debt -= repaid

	most := min(creditBatches*value, r.paceTimeout()*fine)
	p.work.credit = max(p.work.credit, min(p.work.credit+value-repaid, most))
}

// isIdleRepeat reports whether a group without an entry in the client table has been ordered before, and such repeats
// are too few to keep anybody waiting. More of them do count as work: with no record to go by, a correct primary orders
// them too, as often as a faulty backup relays them.
func (r *Replica) isIdleRepeat(g *request.GroupView) bool {
	bytes := r.pace.work.repeats.Add(g.Signature, max(len(g.Raw), smallBytes))
	if bytes > smallBytes {
		r.startTrial()
	}
	return bytes > 0 && r.grace(bytes) <= r.pace.allowed/4
}

// doubtLinks is called for each late tick that is excused. Until the links have had a trial, a few bytes explain a long
// delay, so it starts one if the primary keeps needing that excuse. A primary that has fallen silent is not worth a
// trial, whose traffic would only delay the view change.
func (r *Replica) doubtLinks() {
	w := &r.pace.work
	if !w.bulky {
		return
	}

	w.doubt++
	if w.doubt >= r.c.Timeout/4 && r.heardPrimaryWithin(r.c.Timeout/8) {
		w.doubt = 0
		r.startTrial()
	}
}

// startTiming starts or restarts the pace check's clock for a watched group.
func (r *Replica) startTiming(g *group) {
	g.timedSince = r.serviceTime()
	g.ownerOrdered = g.client.owner.ordered
	if g.timed == nil {
		g.timed = r.pend.timed.PushBack(g)
	} else {
		r.pend.timed.MoveToBack(g.timed)
	}
}

// stopTiming takes a group out of the pace check, if it is in it.
func (r *Replica) stopTiming(g *group) {
	if g.timed != nil {
		r.pace.turnaround.Add(r.waitOf(g))
		r.pend.timed.Remove(g.timed)
		g.timed = nil
	}
}

// waitOf returns the number of ticks for which a timed group has been waiting for the current primary.
func (r *Replica) waitOf(g *group) uint64 {
	return r.serviceTime() - min(r.serviceTime(), max(g.timedSince, r.timers.servingSince))
}

// longestWait returns the timed group that has waited longest, if any, and its wait. It passes over the groups that a
// correct primary holds back to make their owners take turns (flow_cost.go). Those have only the fairness deadline.
func (r *Replica) longestWait() (*group, uint64) {
	for r.pend.timed.Len() > 0 {
		g := r.pend.timed.Front().Value.(*group)
		owner := g.client.owner
		wait := r.waitOf(g)

		switch {
		case wait <= r.pace.allowed:
			return g, wait
		case g.excuses > 0 || r.isCostly(owner):
			r.stopTiming(g)
		case owner.ordered >= g.ownerOrdered+unproven:
			r.startTiming(g) // The owner has had as much as a correct primary must let it have in flight.
		case !g.client.known && g.tries == 0 && len(g.view.Raw) <= smallBytes:
			// Execution keeps no record of such a group, so the primary may have taken it for a copy of one that this
			// replica had already executed.
			g.tries++
			r.send(r.primary(), &message.Relay{Group: g.view})
			r.startTiming(g)
		default:
			return g, wait
		}
	}
	return nil, 0
}

// countFutile counts an ordered group that had no effect against the waiting owner who signed it. Such groups are no
// useful work, but an owner could otherwise queue many at a correct primary, and have the backups time the last.
func (r *Replica) countFutile(o *owner, futile *request.GroupView) {
	if o.queue.Len() == 0 {
		return
	}

	waiting := o.queue.Front().Value.(*group)
	if bytes.Equal(waiting.view.Signer(), futile.Signer()) {
		o.ordered += uint64(futile.Count + len(futile.Raw)/usualBytes)
	}
}
