package consensus

import "github.com/pbft-go/pbft/server/message"

// timers holds deadlines in ticks.
type timers struct {
	second       uint64 // ticks in a second
	progress     uint64 // tick of the last progress
	executed     uint64 // tick at which the last batch was executed
	elapsed      uint64 // ticks since the one before
	paused       uint64 // ticks in which no primary could order anything
	servingSince uint64 // by serviceTime: since when the primary can serve clients
	slow         uint64 // next slow retransmission, 0: not armed
	slowEvery    uint64 // present interval of slow retransmissions
	quick        uint64 // next quick retransmission, 0: not armed
	quickEvery   uint64
	relay        uint64 // when starved requests are relayed again
	latency      uint64 // eight times the mean ticks from acceptance to execution
	newView      uint64 // deadline of the new view, 0: not armed
	repeat       uint64 // next repetition of the own view change
	repeatEvery  uint64
	status       uint64 // next Status to all
}

// progressed restarts the progress timer.
func (t *timers) progressed(now uint64) { t.progress, t.slow, t.slowEvery, t.quick = now, 0, 0, 0 }

// isAwaiting reports whether this replica waits for a batch to be executed.
func (r *Replica) isAwaiting() bool {
	return r.pend.watched.Len() > 0 || r.awaited > r.lastExec || r.probe.open || r.status == message.Starting || r.epoch.boundary != 0
}

func (r *Replica) onTick(tick uint64, wallUS int64) {
	tick = max(tick, r.tick)
	r.timers.elapsed, r.tick, r.wallUS = tick-r.tick, tick, wallUS
	if r.epoch.start != nil {
		return // nothing of this epoch is sent again
	}
	r.trackOutage()
	r.measureTick()
	r.fetchBodies()
	r.continueCatchUp()
	r.fetchViewChanges()
	r.forwardWatched()
	r.continueRelays()
	if r.isAwaiting() && r.status != message.Starting {
		r.quickRetransmit()
		r.slowRetransmit()
	} else {
		r.timers.progressed(r.tick)
	}
	r.relayStarved()
	r.excuseBacklog()
	r.checkPrimary()
	r.resendOwnViewChange()
	r.askToRejoin()
	r.sendPeriodicStatus()
}

// retransmitAfter is how long nothing may be executed before a message counts as lost:
// twice the mean latency of a batch, and more than a round trip, within bounds.
func (r *Replica) retransmitAfter() uint64 {
	return min(max(r.retryAfter(), r.timers.latency/4), r.busyInterval())
}

// quickRetransmit exchanges Status with all peers as soon as no batch was executed for
// longer than a batch takes. So a lost vote costs only that long, not the interval
// between two Status messages. It repeats with exponential backoff.
func (r *Replica) quickRetransmit() {
	t := &r.timers
	if t.quick == 0 {
		t.quickEvery = r.retransmitAfter()
		t.quick = t.progress + t.quickEvery
	}
	if r.tick < t.quick {
		return
	}
	t.quickEvery = min(2*t.quickEvery, r.busyInterval())
	t.quick = r.tick + t.quickEvery
	t.status = r.tick + r.busyInterval()
	r.sendStatus(true)
	r.relayPending(0)
}

// slowRetransmit does more, still long before the primary is suspected: if nothing was
// executed for half the timeout while this replica waits for a batch, it also asks which
// batches are committed. It repeats with exponential backoff.
func (r *Replica) slowRetransmit() {
	t := &r.timers
	if t.slow == 0 {
		t.slow = t.progress + r.timeout()/2
	}
	if r.tick < t.slow {
		return
	}
	if t.slowEvery == 0 {
		r.event(Event{Kind: EvStalled, N: r.lastExec})
		t.slowEvery = r.retryAfter()
	} else {
		t.slowEvery = min(2*t.slowEvery, r.busyInterval())
	}
	t.slow = r.tick + t.slowEvery
	r.sendStatus(true)
	r.fetchCommitted(r.lastCommitted + 1)
	r.relayPending(0)
}

// busyInterval is the interval between two Status messages while something is missing.
func (r *Replica) busyInterval() uint64 {
	return max(min(r.c.SyncInterval, r.c.Timeout/4), 1)
}

// sendPeriodicStatus sends Status to all. The answers repair any lost message, so other
// messages need no retransmission of their own.
func (r *Replica) sendPeriodicStatus() {
	every := r.c.SyncInterval
	switch {
	case r.status == message.Starting:
		every = r.retryAfter()
	case r.status == message.Changing:
		every = r.timers.repeatEvery
	case r.isAwaiting():
		every = r.busyInterval()
	}
	t := &r.timers
	if t.status > r.tick+every {
		t.status = r.tick + every // this replica became busy
	}
	if r.tick >= t.status {
		t.status = r.tick + every
		r.sendStatus(r.isAwaiting())
	}
}
