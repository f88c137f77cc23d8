package consensus

import (
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/cputime"
)

// This file holds the application's timers to the limits that requests have (flow-control.md). Cheap timers fire in
// whichever batch comes next. Expensive ones take turns with the clients, in batches of their own, and rest when they
// have used up their budget. All of them wait while disks are low (ext_disks.go).

// lateUS is how long a rest must delay a timer before the timers count as being behind.
const lateUS = 100_000

// chargeTimers records what the timers of an executed batch have used, and when the next one is due.
func (r *Replica) chargeTimers(executed *Executed) {
	w := &r.wake
	used := executed.Timers
	w.mayWait = used.MayWait

	served := false
	if executed.Fired {
		// Timers that cannot be kept out of the clients' batches have to pay for those too.
		used.Mixed = used.Mixed && r.canLimitTimers()

		terms := cputime.TimerTerms{Turn: r.flightUS(sharedTicks), MaxRest: int64(r.maxTimerRest()) * TickUS}
		w.account.Charge(r.nowUS(), used, terms)
		served = w.account.Serve(used, terms)
	}
	r.setWake(executed.WakeUS, served)
	r.trackBacklog(used)
}

// trackBacklog notes since when the timers have been behind. They are not to blame for a suspension.
func (r *Replica) trackBacklog(used cputime.TimerUsage) {
	w := &r.wake
	restUS := w.account.RestsUntil() - r.nowUS()
	delayed := w.atUS != 0 && restUS > max(w.atUS-r.wallUS, 0)+lateUS
	behind := used.Behind || delayed || (w.behind && used.Due)

	if !w.behind {
		w.behindSince = r.tick
	}
	w.behind = behind && !r.suspendsTimers()
}

// timersDueFor returns the number of ticks for which the timers have failed to catch up.
func (r *Replica) timersDueFor() uint64 {
	if !r.wake.behind || r.suspendsTimers() {
		return 0
	}
	return r.tick - r.wake.behindSince
}

func (r *Replica) canLimitTimers() bool { return r.c.RulesVersion >= rules.TimerLimitsSince }

// maxTimerRest returns the longest rest after a turn, in ticks. Under older rules, some backups may run a release that
// makes no allowance for rests.
func (r *Replica) maxTimerRest() uint64 {
	if r.canLimitTimers() {
		return r.c.Timeout
	}
	return r.c.Timeout / 4
}

// postponesTimers reports whether this replica, as the primary, should fire no timers now.
func (r *Replica) postponesTimers() bool {
	return r.nowUS() < r.wake.account.RestsUntil() || r.suspendsTimers()
}

// timersTakeTurns reports whether due timers are being kept out of the clients' batches.
func (r *Replica) timersTakeTurns() bool {
	if !r.canLimitTimers() || !r.isTimerDue() {
		return false
	}
	return r.wake.account.TakesTurns(r.nowUS()) || r.executesLongBatch()
}

// executesLongBatch reports whether execution has spent more than a slice on its current batch. Whether timers are to
// blame is known only when it ends, and by then many more such batches could have been ordered.
func (r *Replica) executesLongBatch() bool {
	s := r.peek(r.lastExec + 1)
	if r.execSent == r.lastExec || s == nil {
		return false
	}

	began := max(s.acceptedAt, r.timers.executed)
	return r.nowUS() >= int64(began)*TickUS+r.flightUS(sliceTicks)
}

// mayBeginTurn reports whether the timers can have a batch of their own now. They have one in flight at most, because
// its cost determines the size of the next.
func (r *Replica) mayBeginTurn() bool {
	inFlight := r.wake.turnView == r.view && r.wake.turn > r.lastExec
	return !inFlight && r.timersTakeTurns() && !r.postponesTimers()
}

// timersGoFirst reports whether the next batch belongs to the timers, even if requests are waiting. That is never so
// twice in a row.
func (r *Replica) timersGoFirst() bool { return r.wake.turn != r.lastProposed && r.mayBeginTurn() }

// stampWithLimit returns Header.WallUS for batch lastProposed, which this replica is about to propose.
func (r *Replica) stampWithLimit(hasRequests bool) int64 {
	return rules.Stamp(r.stamp(), r.limitTimers(hasRequests))
}

// limitTimers returns the most timers that batch lastProposed may fire, and notes if that batch is their turn.
func (r *Replica) limitTimers(hasRequests bool) int {
	w := &r.wake
	switch {
	case !r.canLimitTimers() || w.atUS == 0:
		return rules.NoTimerLimit
	case !hasRequests && r.mayBeginTurn():
		w.turn = r.lastProposed
		w.turnView = r.view
		return w.account.Limit()
	case r.timersTakeTurns() || r.suspendsTimers():
		return 0
	}
	return rules.NoTimerLimit
}
