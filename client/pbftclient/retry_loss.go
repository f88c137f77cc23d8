package pbftclient

import (
	"cmp"
	"time"
)

// A request that merely waits in the queue of a busy cluster must not be sent again, because every
// copy adds to the load that delays it. This file decides when a request counts as lost.

const (
	// maxStretch limits how far slow answers can extend a timeout, as a multiple of Client.patience. This bounds
	// the time that a faulty primary can gain by answering more and more slowly.
	maxStretch = 4

	// maxAge is the age, as a multiple of Client.patience, at which a request is sent to all replicas even without
	// evidence of loss. It exposes a primary that keeps refusing the request, or only lets a trickle of answers
	// through.
	maxAge = 8

	// A request of at least largeRequest bytes gets time to cross the client's uplink, together with the requests ahead
	// of it up to a total of maxAhead bytes. It never gets more than slowestKiB for each KiB.
	largeRequest = 16 << 10
	maxAhead     = 1 << 20
	slowestKiB   = time.Second / 64
)

// pacing is what the client has observed of the cluster's speed. It is guarded by the client's mutex.
type pacing struct {
	roundTrip time.Duration // see Client.roundTrip
	perKiB    time.Duration // perKiB is the measured time for each KiB of a large request, or 0.
	reachedAt int64         // reachedAt is when the client settled on the cluster's limits, if it has.

	sends      uint64 // sends counts the requests that were sent to a single replica.
	answeredAt int64  // answeredAt is when the last request was answered.
	servedAt   int64  // servedAt is like answeredAt, but ignores requests that were sent to all replicas.

	// clientWait is the longest time that a request has recently waited while the client got no answers at all.
	// sessionWait is the same, but considers only the answers to the request's own session.
	clientWait, sessionWait peak

	// futileWait is the longest recent wait of a request that a retry did not speed up. The backups have seen that
	// request and have kept the primary, so the cluster is overloaded. It is added to the timeouts.
	futileWait peak

	// readWait is the longest time that a read has recently waited for its first answer.
	readWait peak

	// proofs holds the times that the latest proofs took; see Client.proofHedge.
	proofs roundTrips
	turns  proofTurns

	// view and epoch identify the primary under which the waits were measured. primaryAt is when the client
	// noticed that primary.
	view, epoch uint64
	primaryAt   int64

	witnessing witnessing
	sawCrowd   bool // sawCrowd is set once f+1 replicas have reported many clients at the same time.

	budget   budget
	throttle throttle
	lost     []outstanding // lost is a scratch buffer for Client.checkDeadlines.
}

// progress is what one session has observed. It is guarded by the client's mutex.
type progress struct {
	answeredAt int64  // answeredAt is when the session's last request was answered.
	overtaker  uint64 // overtaker is the highest slot.serial that was answered without a retry.
	placed     bool   // placed is set once the session has chosen its source by distance.
	requeued   bool   // requeued is set if the session's queue may be out of order.
}

// A peak tracks the largest sample of the current period and of the previous one.
type peak struct {
	current, previous time.Duration
	since             int64 // since is when the current period began.
}

// advance forgets the samples that are more than two periods old.
func (p *peak) advance(now int64, period time.Duration) {
	switch age := time.Duration(now - p.since); {
	case age >= 2*period:
		*p = peak{since: now}
	case age >= period:
		*p = peak{previous: p.current, since: now}
	}
}

func (p *peak) longest() time.Duration { return max(p.current, p.previous) }

// timeout returns the time after which a wait counts as unusually long.
func (p *peak) timeout(patience time.Duration) time.Duration {
	return min(max(patience, p.longest()*3), maxStretch*patience)
}

// expectWait records a wait that no request has had, but that the next ones may well have.
func (p *pacing) expectWait(d time.Duration) {
	p.clientWait.current = max(p.clientWait.current, d)
	p.sessionWait.current = max(p.sessionWait.current, d)
}

// refreshWaits drops the waits that are old, or were measured under another primary. A crowd keeps its waits, because
// they are of its own making, and only get longer while it repeats its requests for a new primary.
func (c *Client) refreshWaits(now int64) {
	p := &c.pace
	if p.view != c.view || p.epoch != c.epoch {
		wasCrowded := p.sawCrowd && c.isCrowded(c.primaryOf(p.view))
		p.view = c.view
		p.epoch = c.epoch
		p.primaryAt = now
		p.witnessing = witnessing{}
		if !wasCrowded {
			p.clientWait = peak{}
			p.sessionWait = peak{}
			p.futileWait = peak{}
		}
	}

	period := maxAge * c.patience()
	p.clientWait.advance(now, period)
	p.sessionWait.advance(now, period)
	p.readWait.advance(now, period)
	p.futileWait.advance(now, 2*period)
}

// queuedSince returns the time since which a request that has just been answered is taken to have queued.
//
// If a retry was answered promptly, the request had been lost or ignored, and the time before the retry must not
// stretch the timeout. If the retry made no such difference, the cluster is slow. The whole wait counts then, or the
// client would never learn of a wait beyond its timeout, and would send every request to all replicas.
func (c *Client) queuedSince(req *slot, now int64) int64 {
	prompt := c.patience()/8 + 4*c.roundTrip()
	if req.sentToAll() && req.begun >= c.pace.primaryAt && time.Duration(now-req.sentAt) > prompt {
		return req.begun
	}
	return req.sentAt
}

// observe updates the client's measurements when a request ends with err. Only answers that f+1 replicas agree
// on count as progress.
func (s *Session) observe(req *slot, err error) {
	c := s.c
	pace := &s.c.pace
	now := s.c.clock

	// Every request makes room when it ends, but one that was never sent, or whose caller gave up, says nothing about
	// the cluster's speed.
	size := c.landed(req)
	if !req.sent || (err != nil && req.ctx.Err() != nil) {
		return
	}

	// The requests that one message completes share a reading of the clock, and one sample is enough for them.
	if s.progress.answeredAt != now {
		c.refreshWaits(now)

		if since := c.queuedSince(req, now); since >= pace.primaryAt {
			clientWait := time.Duration(now - max(since, pace.answeredAt))
			sessionWait := time.Duration(now - max(since, s.progress.answeredAt))
			pace.clientWait.current = max(pace.clientWait.current, clientWait)
			pace.sessionWait.current = max(pace.sessionWait.current, sessionWait)
			if since < req.sentAt {
				pace.futileWait.current = max(pace.futileWait.current, clientWait)
			}
		}

		pace.answeredAt = now
		s.progress.answeredAt = now
	}

	if req.size() >= largeRequest && err == nil {
		// Only a request that was slow through the backups too raises the estimate, so the primary cannot creep up on it.
		took := time.Duration(now-req.sentAt) / time.Duration(req.load()>>10)
		if pace.perKiB == 0 || took < pace.perKiB || req.sentToAll() {
			pace.perKiB = max(took, 1)
		}
	}

	// A request that went to all replicas may have been ordered only because the backups relayed it. It does not show
	// that the primary serves this client, or that it has skipped earlier requests. Nor does one that had a witness.
	if req.sentToAll() {
		if req.begun >= pace.primaryAt && time.Duration(now-req.sentAt) <= c.o.Retry/16+4*c.distance() {
			pace.witnessing.ignored = true
		}
		pace.budget.rescued += req.size()
		return
	}
	if !req.shown {
		pace.servedAt = now
		s.progress.overtaker = max(s.progress.overtaker, req.serial)
	}
	pace.throttle.served(size)
}

// timeouts holds the limits for one check of the outstanding requests, in nanoseconds.
type timeouts struct {
	// now is the time of the check. client and session are how long the whole client, or one session, may go
	// without an answer.
	now, patience, client, session int64

	// quietSince is when the client last got an answer, or when the throttle's pause ends, whichever is later.
	quietSince int64

	// ignored is set if a caller has given up, and nothing has been answered for a whole timeout since then. Calls with
	// short deadlines end before they are due for a retry, but the backups must still see one of their requests.
	ignored bool

	backlog backlog // backlog is filled in during the check.
}

func (c *Client) timeouts(now int64) timeouts {
	c.refreshWaits(now)

	pace := &c.pace
	patience := c.patience()
	overload := min(pace.futileWait.longest(), (maxAge-maxStretch)*patience)
	t := timeouts{
		now:        now,
		patience:   int64(patience),
		client:     int64(pace.clientWait.timeout(patience) + overload),
		session:    int64(pace.sessionWait.timeout(patience) + overload),
		quietSince: max(pace.answeredAt, pace.throttle.pausedUntil),
	}
	t.ignored = c.gaveUp != 0 && now-c.gaveUp >= t.client
	return t
}

// transit returns how long a request may need to cross the uplink. It leaves the backups half of the caller's time.
func (c *Client) transit(r *slot, now int64) int64 {
	if r.size() < largeRequest {
		return 0
	}

	// Until a large request has been measured, the uplink is assumed to be the slowest that the client allows for.
	perKiB := min(cmp.Or(3*c.pace.perKiB, slowestKiB), slowestKiB)
	allowance := time.Duration(r.load()>>10) * perKiB
	if deadline, ok := r.ctx.Deadline(); ok {
		callersTime := time.Until(deadline) + time.Duration(now-r.begun)
		allowance = min(allowance, callersTime/2)
	}
	return int64(allowance)
}

// inTransit reports whether a request may still be on its way to the target, where copies would only slow it down.
func (c *Client) inTransit(r *slot, t *timeouts, target *conn) bool {
	if r.lost || r.sentToAll() || t.now-max(r.begun, c.pace.primaryAt) >= c.transit(r, t.now) {
		return false
	}

	// Other callers have given up. Without a deadline, there is no telling when this one will too, so the backups must
	// see its request now.
	if _, timed := r.ctx.Deadline(); t.ignored && !timed {
		return false
	}

	// A copy that is on its way to a former primary is not worth waiting for.
	sentToTarget := target != nil && r.to == target.index
	return !r.sent || r.sentAt >= c.pace.primaryAt || sentToTarget
}

// isLost reports whether there is evidence that the primary will not answer a request.
func (s *Session) isLost(r *slot, t *timeouts) bool {
	switch {
	case r.lost, t.ignored:
		return true
	case s.c.streams.phase == moving:
		// There is nobody to answer yet, and the move has a time limit of its own.
		return false
	case t.now-max(r.begun, r.sentAt, t.quietSince) >= t.client:
		// The cluster has fallen silent.
		return true
	case r.queued:
		// The client itself is holding the request back.
		return false
	case r.serial < s.progress.overtaker:
		// A later request has been answered, although a correct primary orders a session's requests as they arrive.
		return t.now-r.sentAt >= t.patience
	}

	// The primary may be serving the client's other sessions while it ignores this one.
	return t.now-max(r.sentAt, s.progress.answeredAt) >= t.session
}
