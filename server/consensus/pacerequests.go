package consensus

// A primary could answer probes promptly and still let requests wait. So a backup also times the groups that it
// relays, one at a time, until they are executed.

const (
	// requestExcuse is how many times more processing time is excused for a request than for a probe. It is large
	// enough to cover a flood that the primary orders at minFloodRate.
	requestExcuse = 4
	// maxCandidates bounds how many of the newest watched groups are searched for one to time.
	maxCandidates = 8
)

// timedRequest is the group that a backup times.
type timedRequest struct {
	open      bool   // open reports whether a measurement is in progress.
	group     *group // group is nil while the primary fills up an epoch, in which case any batch will do.
	executed  uint64 // executed is the value of lastExec at the start.
	startedAt uint64
	before    work   // before is the value of pace.delivered at the start.
	newerThan uint64 // newerThan keeps a group from being timed twice, since its relay may have been lost.
}

// timeRequest starts, continues or completes the timing of a relayed group. It is called on every tick.
func (r *Replica) timeRequest() {
	p := &r.pace
	t := &p.request
	if t.open && p.fullAt >= t.startedAt {
		t.open = false // Other requests may have been ahead in the queue.
	}
	if !t.open {
		r.chooseRequest()
		return
	}
	allowed := r.allowance()
	latency := r.timers.latency * fine / 8
	// If batches queue after they were proposed, the cluster is overloaded and the primary holds requests back.
	if allowed >= unknown || latency > allowed+r.c.Timeout*fine/8 {
		t.open = false
		return
	}
	// The request may have to wait for one batch, and then for its own.
	allowed += 2 * latency
	w, took := p.delivered.since(t.before), (r.tick-t.startedAt)*fine
	processing := requestExcuse * w.processing()
	done := t.group != nil && t.group.open == 0 || t.group == nil && r.lastExec > t.executed
	if !done && took < 3*allowed+processing+r.deliveryTime(w.bytes) {
		return
	}
	// Cap the charge, so that a few punctual requests make up for a lost relay.
	r.chargeDelay(&p.requestDebt, took, allowed, processing, w.bytes, min(2*allowed, r.c.Timeout*fine/2))
	t.open, t.group = false, nil
}

// chooseRequest starts timing the newest group that was sent to the primary.
func (r *Replica) chooseRequest() {
	t := &r.pace.request
	start := timedRequest{
		open: true, executed: r.lastExec, startedAt: r.tick, before: r.pace.delivered, newerThan: t.newerThan,
	}
	start.group = r.newestForwarded()
	if start.group != nil && start.group.since >= t.newerThan {
		start.newerThan = start.group.since + 1
		*t = start
		// Have all replicas watch the group. If its client uses no other replica, this one would otherwise be alone in
		// accusing the primary.
		if r.pace.requestDebt >= r.debtLimit()/8 && !t.group.urgent {
			r.makeUrgent(t.group)
		}
	} else if start.group == nil && r.lastExec < r.epoch.boundary {
		*t = start
	}
}

// newestForwarded returns the newest watched group that was relayed to the primary since the last tick, or nil. For
// an older group, part of the wait would go unmeasured.
func (r *Replica) newestForwarded() *group {
	e := r.pend.watched.Back()
	for range maxCandidates {
		if e == nil {
			break
		}
		if g := e.Value.(*group); g.forwarded && g.relayedAt+r.timers.elapsed >= r.tick {
			return g
		}
		e = e.Prev()
	}
	return nil
}
