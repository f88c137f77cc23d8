package consensus

import "github.com/pbft-go/pbft/internal/protocol/message"

// This file adapts the view-change timeout T to the network (protocol.md section 7.2).

const (
	// maxBackoff bounds the exponent of the timeout's backoff. MaxTimeout takes effect sooner.
	maxBackoff = 16
	// batchesPerDecrease is the number of executed batches after which the timeout halves.
	batchesPerDecrease = 128
	// timeoutsPerDecrease is the time, in units of T, after which it halves even without that much work. Every deadline
	// that has not been extended can expire within this time.
	timeoutsPerDecrease = fairFactor + 1
	// tripsPerTimeout is the number of round trips and of syncs that must still fit into the timeout after it has
	// halved. Relaying and ordering a request takes two of each.
	tripsPerTimeout = 3
)

// timeout returns the current view-change timeout T, in ticks. It doubles with each view that executed nothing, and
// halves gradually afterwards. If it were reset at the first sign of progress, views would keep changing for ever
// wherever the initial value is too short.
func (r *Replica) timeout() uint64 {
	return min(r.c.Timeout<<r.views.backoff, max(r.c.MaxTimeout, r.c.Timeout))
}

// increaseTimeout doubles the timeout if nothing was executed in the view that is being abandoned, or if a batch was
// executed after a timer had expired. Accusers keep voting, so a timeout that is too short does not prevent progress.
func (r *Replica) increaseTimeout(why Cause) {
	tooShort := r.views.expiredOn != 0 && r.lastExec >= r.views.expiredOn
	r.views.expiredOn = 0

	// If a primary that steps down or is passed over counted, a faulty one could raise the timeout at no cost.
	if why == Abdication || why == Draining || why == PassedOver {
		return
	}

	// A primary that is gone from an idle cluster had nothing to execute. Its successor is asked for a batch.
	idle := (why == Gone || why == Joined) && !r.isAwaiting()
	fruitless := r.status == message.Changing || (r.lastExec == r.views.executed && !idle)

	// Doublings beyond the maximum would have no effect, except to delay the return to normal.
	if (fruitless || tooShort) && r.timeout() < r.c.MaxTimeout {
		r.views.backoff = min(r.views.backoff+1, maxBackoff)
	}

	r.views.noSuspicionSince = r.lastExec
	r.views.calm = 0
}

// ageTimeout lets the timeout shrink with time, because a faulty primary that profits from a long timeout also decides
// how few batches there are. For the same reason, a timer that expires without a view change does not restart this
// clock: the primary could make that happen to one backup after another.
func (r *Replica) ageTimeout() {
	// The timeout must keep growing for as long as views fail to execute the work that is waiting.
	unproven := r.isAwaiting() && r.lastExec == r.views.executed
	if r.normal() && !unproven {
		r.views.calm += r.timers.elapsed
		r.decreaseTimeout()
	}
}

// decreaseTimeout halves the timeout if enough work or time has passed since a primary was last deposed, unless the
// links or the disk are too slow for that.
func (r *Replica) decreaseTimeout() {
	worked := r.lastExec >= r.views.noSuspicionSince+batchesPerDecrease
	waited := r.views.calm >= timeoutsPerDecrease*r.timeout()
	if !worked && !waited {
		return
	}

	r.views.noSuspicionSince = r.lastExec
	r.views.calm = 0
	r.views.expiredOn = 0

	// Faulty replicas can choose how long batches take, but they do not control these measurements.
	trip, _ := r.QuorumRoundTrip()
	if r.views.backoff > 0 && r.timeout()/2 >= tripsPerTimeout*(trip.Mean+r.lastSync) {
		r.views.backoff--
	}
}
