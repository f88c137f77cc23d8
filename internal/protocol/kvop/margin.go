package kvop

import "time"

// earlyTimers is how far a faulty primary can set the agreed time ahead of the fastest correct clock.
const earlyTimers = 250 * time.Millisecond

// ExpiryMargin returns how much too soon a faulty primary can make a key expire, given the settings max_drift and
// view_change_timeout. The primary can backdate the write by both together from the slowest correct clock, and then
// expire the key by the fastest, which may be another max_drift ahead.
func ExpiryMargin(maxDrift, viewChangeTimeout time.Duration) time.Duration {
	return 2*maxDrift + viewChangeTimeout + earlyTimers
}
