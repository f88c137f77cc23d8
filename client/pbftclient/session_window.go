package pbftclient

import (
	"context"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/replies"
)

// A window holds a session's outstanding requests in a ring buffer, indexed by number. All of their numbers fit
// into the cluster's client window.
type window struct {
	slots     []slot // number x is at index x%len(slots); the length is a power of two
	low, high uint64 // all outstanding numbers are in [low, high)
	count     int    // the number of outstanding requests
}

// A slot holds one outstanding request. The window moves its slots when it grows, so a pointer to a slot must
// not be kept after the client's mutex is released.
type slot struct {
	call   *Call // nil if the slot is unused
	number uint64
	since  uint64 // see RequestID.Since
	ctx    context.Context

	// Times are in nanoseconds of the client's clock.
	begun  int64         // when the request was added to the window
	sentAt int64         // when it was last sent
	due    int64         // when it may be sent to all replicas again
	wait   time.Duration // the current backoff, which ends at due; 0 if it has never been sent to all replicas

	serial   uint64 // the value of pacing.sends when it was last sent to a single replica
	inFlight int    // the number of bytes that it contributes to throttle.inFlight
	ahead    int    // the value of throttle.inFlight when it was last sent to a single replica, including itself
	quick    int    // the number of refusals that were retried without a pause; see quickRetries
	lost     bool   // set if its stream has failed, or a replica has refused it permanently
	overdue  bool   // set if it has counted as lost since it was last sent to a single replica

	reports time.Duration // the wait of an earlier request that it reports to the replicas, or 0

	renewal   bool // set if a lock depends on it; see privateapi.AsRenewal
	elsewhere bool // set if the slot only reserves the number for a request in a temporary session

	unsignedIn *frame // the message with its only copy, while that waits for Options.Signer

	queued bool // set while it is in the session's queue
	sent   bool // set once it has been sent to any replica
	shown  bool // set once a copy has been queued for a witness
	to     int  // the replica to which it was last sent individually

	storedIn uint64 // the batch that has executed it, if the source has said so in a single reply; otherwise 0

	votes *replies.Request // the individual replies and refusals; nil until Session.ask is called
}

// size returns the approximate size of the request in a message.
func (r *slot) size() int { return requestBytes + len(r.call.key) + len(r.call.Op) }

// load returns the number of bytes that must cross the uplink for the request to arrive.
func (r *slot) load() int { return max(r.size(), min(r.ahead, maxAhead)) }

func (r *slot) sentToAll() bool { return r.wait > 0 }

// markLost causes the request to be sent again without waiting for a timeout.
func (r *slot) markLost() {
	r.lost = true
	r.due = 0
}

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

// clip returns the part [from, to) of the numbers from first to last that may be outstanding. A faulty replica could
// name a range that takes for ever to walk.
func (w *window) clip(first, last uint64) (from, to uint64) {
	from = max(first, w.low)
	to = w.high
	if last < to {
		to = last + 1
	}
	return from, max(from, to)
}

// fits reports whether x and all outstanding numbers lie within a range of span numbers.
func (w *window) fits(x, span uint64) bool {
	return w.count == 0 || max(w.high, x+1)-min(w.low, x) <= span
}

// add makes x outstanding and returns its slot. x must fit, and must not be outstanding already.
func (w *window) add(x uint64) *slot {
	// An empty window starts afresh at x, which may be far from the numbers that it held before.
	if w.count == 0 {
		w.low = x
		w.high = x
	}
	w.low = min(w.low, x)
	w.high = max(w.high, x+1)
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

	// A request's index depends on the size of the ring, so the slots cannot simply be copied.
	old := w.slots
	w.slots = make([]slot, size)
	for i := range old {
		if old[i].call != nil {
			w.slots[old[i].number&(size-1)] = old[i]
		}
	}
}

// remove frees a slot, and shrinks [low, high) to the remaining requests.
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

// each calls f for every outstanding request, in order of their numbers. f may remove the request that it is given.
func (w *window) each(f func(*slot)) {
	// The count is taken in advance, because a removal changes it.
	left := w.count
	for x := w.low; left > 0; x++ {
		if s := w.at(x); s != nil {
			left--
			f(s)
		}
	}
}
