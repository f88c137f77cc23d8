package consensus

import "github.com/pbft-go/pbft/internal/protocol/message"

// This file decides when a replica suspects its primary (protocol.md section 7.2).

// fairFactor is the number of timeouts for which a watched group may wait, unless its deadline is extended.
const fairFactor = 4

// checkPrimary determines which deadline, if any, the primary has missed.
func (r *Replica) checkPrimary() {
	// The grounds are determined afresh on every tick, so they lapse as soon as the primary has caught up. If several
	// checks fail, the last one names the cause.
	r.grounds.timer = 0
	r.checkPresence()
	r.checkPace()
	r.checkTerm()

	windowFull := r.lastExec >= r.h+r.c.Window
	lagging := r.lastExec < r.h
	epochOver := r.epoch.boundary != 0 && r.lastExec >= r.epoch.boundary
	switch {
	case r.status == message.Changing && r.timers.newView != 0 && (r.tick >= r.timers.newView || r.isSuccessorMissing()):
		r.expire(NewViewLate)
	case !r.normal(): // The remaining deadlines apply only to an acting primary.
	case windowFull, lagging, epochOver:
		// No primary could have ordered anything in this tick, or this replica lags and cannot tell. The progress timer
		// restarts, but the fairness timer only pauses. Otherwise a faulty primary could starve a client for ever by
		// filling the window from time to time.
		r.timers.progressed(r.tick)
		r.timers.paused += r.timers.elapsed
	case !r.isAwaiting(): // The primary owes this replica nothing.
	case !r.heardQuorumWithin(r.timeout() / 2): // This replica is cut off or was stalled, so both timers restart.
		r.timers.progressed(r.tick)
		r.timers.servingSince = r.serviceTime()
	case r.isBusy():
		// The primary has done its part. Half of the progress timer is kept for what follows.
		r.timers.progress = max(r.timers.progress, r.tick-min(r.tick, r.timeout()/2))
		r.checkFairness()
	case r.tick >= r.timers.progress+r.timeout()+r.grace(r.bytesUnderWay()):
		r.expire(NoProgress)
	default:
		r.checkFairness()
	}
}

// checkTerm rotates the primary if its term is limited. A correct primary steps down by itself, so only one that stays
// on is accused.
//
// A term begins with the primary's first work. Each view change repeats the votes above the last checkpoint, and an
// idle cluster makes no checkpoint that would release those records.
func (r *Replica) checkTerm() {
	if r.c.Term == 0 || !r.normal() {
		return
	}

	if r.lastExec <= max(r.maxS, r.c.First) && !r.isAwaiting() {
		r.views.idle = r.tick
	}

	// A term outlasts the fairness deadline, or it could be too short to order anything.
	end := max(r.views.installed, r.views.idle) + max(r.c.Term, r.patience()+r.timeout())
	switch {
	case r.tick < end || !r.hearsQuorum(): // Without a quorum, no successor could take over.
	case r.isPrimary():
		r.suspect(Abdication)
	case r.tick >= end+r.c.Timeout:
		r.grounds.timer = PassedOver
	}
}

// expire notes that a timer has expired.
func (r *Replica) expire(why Cause) {
	r.grounds.timer = why

	// If the next batch is executed in this view after all, the timeout was too short (see increaseTimeout).
	if r.views.expiredOn == 0 {
		r.views.expiredOn = r.lastExec + 1
	}
}

// bytesUnderWay returns how many bytes may have to cross the links before the next batch can be executed. Votes
// overtake proposals, so the primary's Prepare announces a batch that has yet to arrive, although not its size.
func (r *Replica) bytesUnderWay() (bytes int) {
	// A silent primary gets no grace, so that slow links do not delay the replacement of a dead one.
	if !r.heardPrimaryWithin(r.timeout() / 2) {
		return 0
	}

	// The oldest group may still be on its way to the primary.
	if g := r.pend.oldest(); g != nil {
		bytes = len(g.view.Raw)
	}

	switch s := r.peek(r.lastExec + 1); {
	case s == nil || !s.rejected.IsZero(): // Nothing has been proposed, or nothing worth waiting for.
	case s.body(s.digest) != nil:
		bytes += len(s.body(s.digest).Body)
	case s.prepares[r.primary()].gen == r.gen() || !s.missingBody.IsZero():
		bytes += r.c.Limits.MaxBatchBytes
	}
	return bytes
}

// patience returns how many ticks a watched group may wait. Even a fair primary may have a few batches ahead of it.
func (r *Replica) patience() uint64 {
	bytesAhead := fairFactor * max(r.bodySize, r.bytesUnderWay())
	return max(fairFactor*r.timeout(), r.timeout()+r.grace(bytesAhead))
}

// isBusy reports whether this replica is executing a committed batch, or waiting only for its body. At least f+1
// correct replicas hold that body, so neither depends on the primary.
func (r *Replica) isBusy() bool {
	s := r.peek(r.execSent + 1)
	return r.execSent > r.lastExec || (s != nil && s.committed && !s.missingBody.IsZero())
}

// checkFairness suspects the primary if the oldest watched group is overdue. The group may be in a committed batch
// that this replica has not been able to execute yet, so the replica first executes the batches that were committed
// by the deadline. Later batches do not count, or a faulty primary could starve a client for ever by keeping the
// backups behind.
//
// An application's timer is treated likewise. The progress timer alone is not enough, because a faulty primary could
// satisfy it with batches whose timestamps are too early to fire the timer.
func (r *Replica) checkFairness() {
	t := &r.timers
	check := func(expired *expiry, since, patience uint64) {
		if r.tick < since+patience || r.isPrimary() {
			return
		}

		// lastCommitted is noted only once for each expired timer, and a later starting time identifies a new timer. If
		// lastCommitted were noted on every tick, execution might never reach it.
		if since >= expired.next+t.paused {
			*expired = expiry{next: since - t.paused + 1, committed: r.lastCommitted}
		}
		if r.lastExec >= expired.committed {
			r.grounds.timer = Starved
		}
	}

	if since, ok := r.oldestWatched(); ok {
		check(&t.group, since, r.patience())
	}
	if r.wake.overdue {
		check(&t.wake, max(r.wake.since, t.servingSince)+t.paused, fairFactor*r.timeout())
	}
}

// serviceTime returns the current tick minus all paused ticks. It is the clock of the fairness timers.
func (r *Replica) serviceTime() uint64 { return r.tick - r.timers.paused }

// oldestWatched returns the tick at which the fairness timer of the oldest watched group started, moved forward by
// the ticks that have been paused since. It returns false if no group is watched.
func (r *Replica) oldestWatched() (since uint64, ok bool) {
	if g := r.pend.oldest(); g != nil {
		return max(g.since, r.timers.servingSince) + r.timers.paused, true
	}
	return 0, false
}

// armNewViewTimer starts the new-view timer once a quorum has asked for the view. No new view can arrive before that.
func (r *Replica) armNewViewTimer() {
	if r.status == message.Changing && r.timers.newView == 0 && r.countViewChanges(r.views.asked) >= r.q {
		r.timers.newView = r.tick + r.timeout()
	}
}
