package consensus

import "github.com/pbft-go/pbft/server/internal/consensus/flow"

// This file notices a primary with a poor host or link while no backup has a request to time, because all clients talk
// to the primary (flow-control.md section 8.2). It goes by the primary's ordinary messages. A malicious primary can
// send those promptly, so the rule is meant for accidents, and is slow to accuse.

const (
	// leastLag is the delay, in ticks, that is always tolerated. On a busy machine, the scheduler can delay one process
	// for that long without delaying the others.
	leastLag = 8
	// lagWeight is what a late tick adds to the score. Any other tick takes off one, so the score grows if the primary
	// is late for more than a third of the time.
	lagWeight = 2
)

// lag is what a backup knows about the delay of the primary's messages.
type lag struct {
	score       uint64
	delay       flow.Peak
	announced   uint64        // announced is a number for which the primary has voted, and whose proposal is timed.
	announcedAt uint64        // announcedAt is the tick at which that timing began.
	quietSince  uint64        // quietSince is the last tick at which the primary was heard, or the cluster was idle.
	queries     flow.Throttle // queries limits how often a quiet primary is asked for its Status.
}

// lagLimit returns the score at which the primary is accused. It corresponds to two timeouts of unbroken lateness.
func (r *Replica) lagLimit() uint64 { return 2 * lagWeight * max(r.c.Timeout, leastPaceTimeout) }

// timeMessages scores the last tick, and accuses a primary whose messages keep being late.
func (r *Replica) timeMessages() {
	p := &r.pace

	// A message is found to be late only towards the end of its delay, so the finding stands for a while.
	p.lag.delay.Add(r.tick, 2*r.timers.poll, max(r.timeSilence(), r.timeProposals()))
	delay := max(r.peers[r.primary()].trip.Last, p.lag.delay.Value(r.tick, 2*r.timers.poll))

	// The allowance covers two exchanges, and these delays only one. They are measured in whole ticks.
	allowed := max(p.allowed>>r.leniency()*9/16, leastLag) + 2
	late := r.isActive() && delay > allowed
	if late {
		p.lateAt = r.tick
	}

	switch {
	case !late || delay <= allowed<<r.leniency() || r.waitsForCheckpoint():
		p.lag.score -= min(p.lag.score, 1)
	case r.isSaturated() || delay <= allowed+r.grace(r.bodySize):
		p.lag.score -= min(p.lag.score, 1)
		r.doubtLinks()
	default:
		p.lag.score = min(p.lag.score+lagWeight, r.lagLimit()*3/2)
	}

	if p.lag.score >= r.lagLimit() {
		r.grounds.timer = TooSlow
	}
}

// timeSilence asks for the Status of a primary that falls quiet while the cluster is active. It returns the number of
// ticks for which the answer has been outstanding.
func (r *Replica) timeSilence() uint64 {
	l := &r.pace.lag
	l.quietSince = max(l.quietSince, r.peers[r.primary()].heardAt)
	if !r.isActive() {
		l.quietSince = r.tick
	}

	askAt := l.quietSince + r.timers.poll
	if r.tick < askAt {
		return 0
	}
	if l.queries.Allow(r.tick, r.timers.poll) {
		r.sendStatusTo(r.primary(), true)
	}
	return r.tick - askAt
}

// timeProposals returns the number of ticks by which a proposal is trailing the primary's vote for it.
func (r *Replica) timeProposals() uint64 {
	// If a batch is committed without this replica, a quorum has the proposal, and it is this link that may be too thin.
	l := &r.pace.lag
	if l.announced <= max(r.h, r.maxS, r.fetching.proposal, r.lastCommitted) {
		l.announced = 0
		l.announcedAt = r.tick

		// The primary's latest Prepare may date from an earlier view.
		if s := r.peek(r.peers[r.primary()].acked); s != nil && s.prepares[r.primary()].gen == r.gen() {
			l.announced = s.n
		}
	}
	return r.tick - l.announcedAt
}
