package consensus

import "github.com/pbft-go/pbft/server/internal/cputime"

// This file makes sure that the application's timers fire (extensions.md section 4.12). Any batch whose time has
// reached a timer can fire it, so the core has to ensure that such a batch is proposed. The limits on timers are in
// ext_wake_turns.go.

// wake is what the core knows about the application's timers.
type wake struct {
	atUS    int64  // atUS is the latest Executed.WakeUS, or 0 if there are no timers.
	overdue bool   // overdue reports whether every correct primary must have noticed that a timer is due.
	since   uint64 // since is the serviceTime at which the timer became overdue, or at which timers last fired.

	account        cputime.TimerAccount
	mayWait        bool   // mayWait reports whether the wake-up is known to be subject to the limits on timers.
	excusedUntil   uint64 // excusedUntil is the tick until which the primary may be resting the timers.
	turn, turnView uint64 // These identify the last batch that this replica has proposed as a turn of the timers.
	lowDisk        bool   // lowDisk reports whether this replica's own disk is low.
	behind         bool   // behind reports whether timers have been due ever since the tick behindSince.
	behindSince    uint64

	clock      Clock // clock is the latest Executed.Clock.
	correction correction
}

// setWake notes when the next timer is due. If timers have just fired, the fairness timer restarts, because a long
// backlog of timers takes many batches. The primary may then rest them, which is excused whatever this replica has
// measured, because a slower or stalled primary rightly rests for longer.
func (r *Replica) setWake(atUS int64, fired bool) {
	r.wake.atUS = atUS
	if fired {
		r.wake.overdue = false
		r.wake.excusedUntil = r.tick + r.c.Timeout
	}
	r.watchWake()
}

// watchWake decides whether a timer is overdue, in which case this replica treats it as a waiting request. The
// primary's clock may be behind this replica's by max_drift, so the timer must have been due for that long. A replica
// that does not vote, or that doubts its state, has no reason to wait for its timers. A correction of the agreed time
// is awaited in the same way.
func (r *Replica) watchWake() {
	w := &r.wake
	timerOverdue := w.atUS != 0 && r.wallUS-r.c.MaxDriftUS >= w.atUS && !r.excusesWake()
	correctionOverdue := r.watchClock()
	overdue := (timerOverdue || correctionOverdue) && r.takesPart() && !r.ckpt.diverged

	if overdue && !w.overdue {
		w.since = r.serviceTime()
	}
	w.overdue = overdue
}

// excusesWake reports whether a correct primary may be postponing the timers.
func (r *Replica) excusesWake() bool {
	return r.wake.mayWait && (r.tick < r.wake.excusedUntil || r.suspendsTimers())
}

// isWakeDue reports whether the primary should propose a batch for a timer or a correction, even an empty one. It first
// executes the batches that are under way, since they may fire the timer or cancel it, unless the timers take turns.
func (r *Replica) isWakeDue() bool {
	if r.lastUnderWay() > r.lastExec {
		return r.mayBeginTurn()
	}

	postponed := r.wake.mayWait && r.postponesTimers()
	return (r.isTimerDue() && !postponed) || r.wake.correction.needed
}

// isTimerDue reports whether a batch that is proposed now would find a timer due.
func (r *Replica) isTimerDue() bool {
	timerDue := r.wake.atUS != 0 && r.wallUS >= r.wake.atUS

	// A batch is stamped with proposalClock, which may be behind the wall clock.
	return timerDue && r.proposalClock() >= r.wake.atUS
}

// lastUnderWay returns the highest sequence number that this replica, as the primary, knows to be in use.
func (r *Replica) lastUnderWay() uint64 { return max(r.lastProposed, r.maxS, r.lastCommitted) }
