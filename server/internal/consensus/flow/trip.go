package flow

// A Trip measures the round trip to one peer, using messages that are exchanged anyway. Each one carries its sender's
// tick, and echoes the receiver's last tick plus the time for which the sender held it. The result includes the queues
// and event loops at both ends. A faulty peer can give its own link any value.
type Trip struct {
	Estimate
	Last    uint64    // Last is the latest sample.
	least   [2]uint64 // least holds the shortest round trips of this span and of the one before.
	spanAt  uint64    // spanAt is the tick at which this span began.
	stamp   uint64    // stamp is the stamp in the peer's last message, or 0.
	stampAt uint64    // stampAt is the tick at which that message arrived.
}

// Send returns the fields for a message to the peer.
func (t *Trip) Send(now uint64) (stamp, echo uint64) {
	if t.stamp != 0 {
		echo = t.stamp + (now - t.stampAt)
	}
	return now + 1, echo // A stamp of 0 would mean that there is none.
}

// Receive takes a sample of at most longest ticks from the fields of the peer's message. The minimum is kept for one
// to two times span.
func (t *Trip) Receive(now, stamp, echo, longest, span uint64) {
	t.stamp = stamp
	t.stampAt = now

	// The ticks of two replicas are out of phase, so an echo can be one tick ahead. An echo that is further ahead dates
	// from before this replica restarted.
	if echo == 0 || echo > now+2 {
		return
	}
	sample := min(now+1-min(echo, now+1), longest)

	// The minimum has to expire, because a route can become longer. The previous span is kept so that the result never
	// rests on just the first few samples of a new one.
	switch {
	case !t.Known:
		t.least = [2]uint64{sample, sample}
		t.spanAt = now
	case now-t.spanAt >= span:
		t.least = [2]uint64{sample, t.least[0]}
		t.spanAt = now
	default:
		t.least[0] = min(t.least[0], sample)
	}
	t.Last = sample
	t.Add(sample)
}

// Least returns the shortest recent round trip, which excludes queueing delay.
func (t *Trip) Least() uint64 { return min(t.least[0], t.least[1]) }
