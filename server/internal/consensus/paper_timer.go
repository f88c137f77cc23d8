package consensus

import "github.com/pbft-go/pbft/internal/protocol/message"

// timers holds the protocol's deadlines and intervals, all in ticks.
type timers struct {
	second       uint64 // second is the number of ticks in a second.
	poll         uint64 // poll is the minimum time between two queries to all peers.
	progress     uint64 // progress is the tick at which the progress timer last restarted.
	executed     uint64 // executed is the tick at which the last batch with a body was executed.
	handed       uint64 // handed is the last tick at which an idle executor was handed a batch.
	cutOff       uint64 // cutOff is the last tick at which this replica was stalled, heard no quorum or had no vote.
	elapsed      uint64 // elapsed is the time between the last two InTick inputs.
	paused       uint64 // paused is the total time in which nothing could be ordered, or this replica lagged.
	servingSince uint64 // servingSince is the serviceTime since which the primary has been able to serve clients.
	stalled      bool   // stalled reports whether EvStalled has been emitted since the last progress.
	resend       uint64 // resend is the tick of the next retransmission, or 0 if it is not armed.
	resendEvery  uint64 // resendEvery is the interval that follows the next retransmission.
	relay        uint64 // relay is the earliest tick at which starved requests are relayed again.
	latency      uint64 // latency is eight times the mean time from accepting a batch to executing it.
	accepted     uint64 // accepted is the highest slot.acceptedAt of the executed batches.
	newView      uint64 // newView is the deadline for the new view, or 0 if it is not armed.
	statusEvery  uint64 // statusEvery is the interval between Status messages during a view change.
	status       uint64 // status is the tick of the next periodic Status.
	group, wake  expiry // These are the last fairness timers to expire, for a group and for an application's timer.
}

// An expiry holds the serviceTime just after a timer was started, and the last committed batch when it expired.
type expiry struct{ next, committed uint64 }

// progressed restarts the progress timer.
func (t *timers) progressed(now uint64) {
	t.progress = now
	t.resend = 0
	t.stalled = false
}

// isAwaiting reports whether this replica is waiting for a batch to be executed, for the next epoch, or for its peers'
// answers after a start.
func (r *Replica) isAwaiting() bool {
	return r.pend.watched.Len() > 0 || r.awaited > r.lastExec || r.probe.open || r.wake.overdue ||
		r.status == message.Starting || r.epoch.boundary != 0
}

// onTick advances the clocks, and does everything that depends on the passage of time.
func (r *Replica) onTick(tick uint64, wallUS int64) {
	// Durations are unsigned differences of ticks, so the tick must never go back. The wall clock may.
	tick = max(tick, r.tick)
	r.timers.elapsed = tick - r.tick
	r.tick = tick
	r.wallUS = wallUS
	r.trackStall()
	if r.epoch.start != nil {
		return // The epoch has ended, so nothing needs to be resent.
	}

	r.trackOutage()
	r.acceptPostponed()
	r.watchWake()
	r.measureTick()

	r.fetchBodies()
	r.continueCatchUp()
	r.fetchViewChanges()
	r.forwardWatched()
	r.continueRelays()

	// The progress timer runs only while something is awaited, or an idle period would count against the primary.
	if r.isAwaiting() && r.status != message.Starting {
		r.retransmit()
	} else {
		r.timers.progressed(r.tick)
	}
	r.relayStarved()

	// The deadlines are adjusted before they are checked, and the check supplies the grounds for an accusation.
	r.excuseBacklog()
	r.ageTimeout()
	r.checkPrimary()
	r.weighAccusations()

	r.askToRejoin()
	r.sendPeriodicStatus()
}

// retransmitAfter returns how many ticks may pass without any execution before a message counts as lost. This is
// twice the mean latency of a batch, but at least retryAfter and at most the busy interval.
func (r *Replica) retransmitAfter() uint64 {
	return min(max(r.retryAfter(), r.timers.latency/4), r.busyInterval())
}

// retransmit exchanges Status with all peers as soon as execution has stalled for longer than a batch normally
// takes. A lost vote therefore costs only that much time, rather than the interval between two periodic Status
// messages. A repair takes several messages, any of which may be lost too, so the second attempt follows after the same
// delay as the first. Later ones back off. After half the timeout, it reports a stall and may start a trial of the
// links.
func (r *Replica) retransmit() {
	timers := &r.timers

	// Progress disarms the timer, so each stall starts again with the shortest interval.
	if timers.resend == 0 {
		timers.resendEvery = r.retransmitAfter()
		timers.resend = timers.progress + timers.resendEvery
	}
	if r.tick < timers.resend {
		return
	}

	timers.resend = r.tick + timers.resendEvery
	timers.resendEvery = max(min(2*timers.resendEvery, r.busyInterval()/2), timers.resendEvery)
	timers.status = r.tick + r.busyInterval() // This Status takes the place of the next periodic one.
	r.sendStatus(true)
	r.relayPending(0)

	if r.tick < timers.progress+r.timeout()/2 {
		return
	}
	if !timers.stalled {
		timers.stalled = true
		r.event(Event{Kind: EvStalled, N: r.lastExec})
	}

	// Until the links have been measured, large messages earn the primary a generous extension of its deadline. A trial
	// shows whether the links really are that slow (ext_allowance.go).
	if r.grace(r.bytesUnderWay()) > r.timeout()/4 {
		r.startTrial()
	}
}

// busyInterval returns the number of ticks between two Status messages while something is missing.
func (r *Replica) busyInterval() uint64 { return max(min(r.c.SyncInterval, r.c.Timeout/4), 1) }

// sendPeriodicStatus sends Status to all peers when it is due. Their answers replace lost proposals, votes and view
// changes, which therefore need no retransmission timers of their own.
func (r *Replica) sendPeriodicStatus() {
	every := r.c.SyncInterval
	switch {
	case r.status == message.Starting:
		every = r.retryAfter()
	case r.status == message.Changing:
		every = r.timers.statusEvery
	case r.isAwaiting():
		every = r.busyInterval()
	}

	t := &r.timers
	t.status = min(t.status, r.tick+every) // This replica may just have become busy.
	if r.tick < t.status {
		return
	}
	t.status = r.tick + every
	t.statusEvery = min(2*t.statusEvery, 8*r.busyInterval())

	// Even an idle replica asks for answers if its peers have been silent. They may merely have a longer sync interval,
	// and must not be mistaken for dead (idleSilence).
	silent := !r.heardQuorumWithin(every) || !r.heardPrimaryWithin(every)
	r.sendStatus(r.isAwaiting() || r.status == message.Changing || silent)
}
