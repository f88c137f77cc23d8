package pbftclient

import (
	"math/rand/v2"
	"strings"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/wire"
)

// A replica that has no room for a request refuses it with a hint of when to try again. The client
// then keeps only as many bytes in flight as the replica has admitted, and raises that limit slowly.

const (
	// minBackoff is the shortest pause after a refusal.
	minBackoff = 5 * time.Millisecond

	// maxDoublings bounds the exponential backoff after refusals.
	maxDoublings = 6

	// quickRetries is the number of times that a request is sent again without a pause when the primary refuses it
	// as beyond the window. The request fits into the client's own window, so the commits that will move the
	// primary's window are already on their way.
	quickRetries = 2

	// The limit on the bytes in flight is never below minInFlight, and is lifted once it reaches maxInFlight.
	minInFlight = 4 << 10
	maxInFlight = 64 << 20

	// calmRounds determines when the limit starts to grow quickly again. That happens once requests totalling calmRounds
	// times the limit have been answered without a refusal.
	calmRounds = 4
)

// A throttle holds new requests back while the cluster has no room for them.
type throttle struct {
	inFlight int // inFlight is the size in bytes of the sent requests that were neither answered nor refused.
	requests int // requests is their number.
	limit    int // limit is the maximum for inFlight, or 0 if there is none.
	caution  int // caution is the number of bytes that must be answered before the limit grows quickly again.

	replica     int    // replica is the index of the replica that gets the requests.
	pausedUntil int64  // pausedUntil is when the current pause ends.
	pauses      int    // pauses counts the pauses since the last answer.
	pausedAfter uint64 // pausedAfter is the value of pacing.sends when the last pause began.
	blocked     bool   // blocked is set if the sender has to be woken when there is room again.

	report waitReport // report is the latest long wait, which the next new request takes to the replicas.
}

// admits reports whether a request of the given size may be sent now. The limit does not apply while nothing is
// in flight, so that a large request cannot get stuck.
func (t *throttle) admits(size int, now int64) bool {
	full := t.limit > 0 && t.inFlight > 0 && t.inFlight+size > t.limit
	t.blocked = now < t.pausedUntil || full
	return !t.blocked
}

// resume ends a pause.
func (t *throttle) resume() {
	t.pausedUntil = 0
	t.pauses = 0
}

// aim records which replica gets the requests. A change ends the pause, because one replica's hint says nothing
// about another replica.
func (t *throttle) aim(replica int) {
	if t.replica != replica {
		t.replica = replica
		t.resume()
	}
}

// served records an answer. The request has made room for another one, so a pause ends early.
func (t *throttle) served(size int) {
	t.resume()

	switch {
	case t.limit == 0:
	case t.limit >= maxInFlight:
		t.limit = 0
	case t.caution > 0:
		t.caution -= size
		t.limit += size / 16
	default:
		t.limit += size / 2
	}
}

// launched records that a request is being sent to one replica.
func (c *Client) launched(r *slot, to int, now int64) {
	p := &c.pace
	p.sends++
	r.queued = false
	r.sent = true
	r.to = to
	r.serial = p.sends
	r.sentAt = now
	r.inFlight = r.size()
	r.overdue = false

	p.throttle.inFlight += r.inFlight
	p.throttle.requests++
	r.ahead = p.throttle.inFlight
}

// landed records that a request is no longer in flight, and returns the bytes that this frees.
func (c *Client) landed(r *slot) int {
	t := &c.pace.throttle
	size := r.inFlight
	if size == 0 {
		return 0
	}

	t.inFlight -= size
	t.requests--
	r.inFlight = 0

	c.reviewGathering()
	if t.blocked {
		t.blocked = false
		c.wakeTarget()
	}
	return size
}

// requeue queues a request for the primary again, ahead of those with higher numbers.
func (s *Session) requeue(r *slot) {
	s.c.landed(r)
	s.enqueue(r)
	s.progress.requeued = true
}

// postpone handles a temporary refusal. It ignores the refusal unless it comes from the replica that the client
// relies on to order the request, so no other replica can slow the client down. Even that replica cannot do so
// for long; see maxAge.
func (s *Session) postpone(k *conn, req *slot, refusal *wire.Refusal) {
	c := s.c
	t := &s.c.pace.throttle

	// Any replica's reason is worth keeping, because giveUp quotes it if the request is never answered.
	if refusal.Reason == pbftv1.RefusalReason_REFUSAL_REASON_NOT_READY {
		if why := refusal.Message[:min(len(refusal.Message), maxReason)]; why != k.notReady {
			k.notReady = strings.Clone(why)
		}
		k.notReadyAt = c.now()
	}

	if req.inFlight == 0 || req.to != k.index {
		return
	}
	s.requeue(req)

	switch {
	case refusal.Reason == pbftv1.RefusalReason_REFUSAL_REASON_WINDOW && req.quick < quickRetries:
		req.quick++
		c.wakeTarget()
		return
	case refusal.Reason == pbftv1.RefusalReason_REFUSAL_REASON_OVERLOADED,
		refusal.Reason == pbftv1.RefusalReason_REFUSAL_REASON_CLIENT_QUOTA:
		// The refused request no longer counts as in flight, so what remains estimates the replica's capacity.
		t.limit = max(t.inFlight, minInFlight)
		t.caution = calmRounds * t.limit
	}

	// Requests that were sent together share one pause. Otherwise each of their refusals would double it.
	if k.index == t.replica && req.serial > t.pausedAfter {
		t.pausedUntil = c.now() + int64(c.pauseFor(refusal.RetryAfter))
		t.pauses++
		t.pausedAfter = c.pace.sends
	}
}

// pauseFor returns how long to pause after a refusal with the given hint. The pause doubles while nothing is
// answered, and includes jitter so that clients that were refused together do not return together.
func (c *Client) pauseFor(hint time.Duration) time.Duration {
	// The hint is capped, because it may come from a faulty primary that wants to stall the client.
	patience := c.patience()
	hint = min(max(hint, minBackoff), maxStretch*patience)
	pause := max(hint, min(hint<<min(c.pace.throttle.pauses, maxDoublings), patience))
	return pause + rand.N(pause/4+1)
}
