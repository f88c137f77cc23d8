package consensus

// This file makes sure that the application's timers fire (extensions.md section 4.12). Any batch whose time has
// reached a timer fires it, so the core only has to ensure that such a batch is proposed.

// wake is what the core knows about the application's timers.
type wake struct {
	atUS    int64  // atUS is the latest Executed.WakeUS, or 0 if there are no timers.
	overdue bool   // overdue reports whether every correct primary must have noticed that a timer is due.
	since   uint64 // since is the serviceTime at which the timer became overdue, or at which timers last fired.

	clock      Clock // clock is the latest Executed.Clock.
	correction correction
}

// setWake notes when the next timer is due. If timers have just fired, the fairness timer restarts, because a long
// backlog of timers takes many batches.
func (r *Replica) setWake(atUS int64, fired bool) {
	r.wake.atUS = atUS
	if fired {
		r.wake.overdue = false
	}
	r.watchWake()
}

// watchWake decides whether a timer is overdue, in which case this replica treats it as a waiting request. The
// primary's clock may be behind this replica's by max_drift, so the timer must have been due for that long. A replica
// that does not vote, or that doubts its state, has no reason to wait for its timers. A correction of the agreed time
// is awaited in the same way.
func (r *Replica) watchWake() {
	w := &r.wake
	timerOverdue := w.atUS != 0 && r.wallUS-r.c.MaxDriftUS >= w.atUS
	correctionOverdue := r.watchClock()
	overdue := (timerOverdue || correctionOverdue) && r.takesPart() && !r.ckpt.diverged

	if overdue && !w.overdue {
		w.since = r.serviceTime()
	}
	w.overdue = overdue
}

// isWakeDue reports whether the primary should propose a batch for a timer or a correction, even an empty one. It first
// executes the batches that are under way, since they may fire the timer or cancel it.
func (r *Replica) isWakeDue() bool {
	if r.lastUnderWay() > r.lastExec {
		return false
	}

	// A batch is stamped with proposalClock, which may be behind the wall clock. If it were proposed before that clock
	// had reached the timer, it would fire nothing.
	timerDue := r.wake.atUS != 0 && r.wallUS >= r.wake.atUS && r.proposalClock() >= r.wake.atUS
	return timerDue || r.wake.correction.needed
}

// lastUnderWay returns the highest sequence number that this replica, as the primary, knows to be in use.
func (r *Replica) lastUnderWay() uint64 { return max(r.lastProposed, r.maxS, r.lastCommitted) }
