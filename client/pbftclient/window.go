package pbftclient

import (
	"context"
	"time"
)

// window holds a session's outstanding requests by number, in a ring buffer. Their
// numbers span less than the cluster's client window.
type window struct {
	slots     []slot // number x is at x mod len, a power of two
	low, high uint64 // outstanding numbers are in [low, high)
	count     int
}

// slot is one outstanding request.
type slot struct {
	call   *Call // nil: unused
	number uint64
	ctx    context.Context

	// Times are in nanoseconds of the client's clock.
	begun  int64
	sentAt int64         // when it was last sent
	due    int64         // when it may be sent to all replicas again
	wait   time.Duration // from the last of those transmissions to due; 0: there was none

	serial   uint64 // its position among the requests that were sent to a single replica
	inFlight int    // bytes that it adds to throttle.inFlight
	quick    int    // refusals that caused no pause: see quickRetries
	lost     bool   // its stream has failed, or its replica has refused it for good
	overdue  bool   // it has counted as lost since it was last sent to a single replica

	elsewhere bool // only reserves the number for a request in another session

	queued bool // in the session's queue
	sent   bool
	to     int    // the last replica that it was sent to alone
	votes  *votes // of replicas that answered a query or refused; nil: none was queried
}

// size returns the approximate size of the request in a message.
func (r *slot) size() int { return requestBytes + len(r.call.Op) }

func (r *slot) sentToAll() bool { return r.wait > 0 }

// markLost has the request sent again without waiting for a timeout.
func (r *slot) markLost() { r.lost, r.due = true, 0 }

// minSlots is the initial size of a window's ring.
const minSlots = 16

// at returns the request with number x, or nil.
func (w *window) at(x uint64) *slot {
	if w.count == 0 {
		return nil
	}
	if s := &w.slots[x&uint64(len(w.slots)-1)]; s.call != nil && s.number == x {
		return s
	}
	return nil
}

// fits reports whether x and all outstanding numbers span at most span.
func (w *window) fits(x, span uint64) bool {
	return w.count == 0 || max(w.high, x+1)-min(w.low, x) <= span
}

// add makes x outstanding. It must fit and not be outstanding.
func (w *window) add(x uint64) *slot {
	if w.count == 0 {
		w.low, w.high = x, x
	}
	w.low, w.high = min(w.low, x), max(w.high, x+1)
	if span := w.high - w.low; span > uint64(len(w.slots)) {
		w.grow(span)
	}
	w.count++
	s := &w.slots[x&uint64(len(w.slots)-1)]
	s.number = x
	return s
}

func (w *window) grow(span uint64) {
	size := uint64(max(minSlots, len(w.slots)))
	for size < span {
		size *= 2
	}
	old := w.slots
	w.slots = make([]slot, size)
	for i := range old {
		if old[i].call != nil {
			w.slots[old[i].number&(size-1)] = old[i]
		}
	}
}

// remove removes s and moves both ends to the remaining requests.
func (w *window) remove(s *slot) {
	*s = slot{}
	w.count--
	if w.count == 0 {
		w.low = w.high
		return
	}
	for w.at(w.low) == nil {
		w.low++
	}
	for w.at(w.high-1) == nil {
		w.high--
	}
}

// each calls f for every outstanding request in order of numbers. f may remove it.
func (w *window) each(f func(*slot)) {
	left := w.count
	for x := w.low; left > 0; x++ {
		if s := w.at(x); s != nil {
			left--
			f(s)
		}
	}
}
