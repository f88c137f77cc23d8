package pbftclient

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
)

const (
	// checkInterval is how often the retry loop checks the outstanding requests, unless Options.Retry is very short.
	checkInterval = 20 * time.Millisecond

	// longCheckInterval replaces checkInterval while a client uses one stream and needs to check only for late answers. A
	// cluster can have very many such clients, and at checkInterval they would check more often than they send.
	longCheckInterval = 100 * time.Millisecond

	// maxBackoff bounds the exponential backoff, as a multiple of Client.patience.
	maxBackoff = 8
)

// A retryLoop holds the signals that pace the goroutine which checks the pending calls (see Client.runRetryLoop).
type retryLoop struct {
	woken    wait.Bell   // woken starts the loop if it is idle.
	hurried  wait.Bell   // hurried cuts a long wait short.
	contexts atomic.Bool // contexts is set once Start has been called with a context that can end.
	longWait bool        // longWait is set while the loop waits for longCheckInterval. The client's mutex guards it.
}

func newRetryLoop() retryLoop {
	return retryLoop{woken: wait.NewBell(), hurried: wait.NewBell()}
}

// wake starts the loop if it is idle. It never blocks.
func (l *retryLoop) wake() { l.woken.Ring() }

// hurry ends the loop's wait if it is waiting for longCheckInterval. The client's mutex must be held.
func (l *retryLoop) hurry() {
	if !l.longWait {
		return
	}
	l.longWait = false
	l.hurried.Ring()
}

// watchContexts keeps the retry loop at its short interval from now on. Start calls it for a context that can
// end, because only the retry loop watches such a context.
func (c *Client) watchContexts() {
	if !c.retryLoop.contexts.Load() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.retryLoop.contexts.Store(true)
		c.retryLoop.hurry()
	}
}

// interval returns the normal time between two checks of the retry loop.
func (c *Client) interval() time.Duration {
	return max(time.Millisecond, min(checkInterval, c.o.Retry/4))
}

// longInterval returns the time between two checks that only look for late answers. The slower a crowded cluster
// answers, the less often its clients check.
func (c *Client) longInterval() time.Duration {
	var interval time.Duration
	target, _ := c.target()
	crowded := target != nil && c.isCrowded(target) && !c.mayBringWitness()
	if crowded {
		interval = min(c.pace.clientWait.longest(), c.o.Retry) / 4
	}

	// Frequent checks would add to the load of a crowd that is waiting for its first answers, or for a new primary.
	unmeasured := crowded && c.pace.clientWait.longest() == 0
	if unmeasured || c.streams.phase == vouched || c.streams.phase == moving {
		interval = max(interval, min(longCheckInterval, c.o.Retry/10))
	}
	return interval
}

// runRetryLoop calls checkDeadlines periodically while any call is pending, and otherwise sleeps until it is woken.
// It returns when the client is closed.
func (c *Client) runRetryLoop() {
	t := time.NewTimer(c.interval())
	defer t.Stop()

	for {
		select {
		case <-c.retryLoop.woken:
		case <-c.ctx.Done():
			return
		}

		for next := c.interval(); next > 0; {
			t.Reset(next)
			select {
			case <-t.C:
			case <-c.retryLoop.hurried:
			case <-c.ctx.Done():
				return
			}

			var ended []*Call
			ended, next = c.checkDeadlines()
			finished(ended)
		}
	}
}

// checkDeadlines ends the calls whose context has ended, and retries requests that are taking too long. It returns the
// ended calls and the time until the next check, which is 0 if no call is left.
func (c *Client) checkDeadlines() (ended []*Call, next time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()

	now := c.now()
	for _, k := range c.conns {
		// A replica that has not accepted the previous retransmissions yet gets no further ones.
		k.behind = !k.up || len(k.resend) > 0
	}

	// The checks of the sessions and the reads lower this, and chooseStreams uses the result.
	c.oldest = now

	// The loop can wait longer if it has only late answers to look for.
	leisure := c.longInterval()
	c.retryLoop.longWait = leisure > c.interval() && c.questions == 0 && !c.retryLoop.contexts.Load()

	// All sessions share the budget for retries, so their lost requests are collected before any is sent.
	timing := c.timeouts(now)
	c.renewBudget(now)
	c.each(func(s *Session) { ended = s.checkDeadlines(&timing, ended) })
	c.retryLost(&timing)
	c.checkPace(&timing)
	c.probe(now)

	// A pause of the throttle has no timer of its own. It is this loop that wakes the sender afterwards.
	c.retryLoop.longWait = c.retryLoop.longWait && now >= c.pace.throttle.pausedUntil

	for _, k := range c.conns {
		if k.up && len(k.resend) > 0 {
			k.wakeUp()
		}
	}
	c.wakeTarget()

	ended = c.checkReads(now, ended)
	c.chooseStreams(now, c.oldest)

	switch {
	case c.outstanding+c.questions+len(c.reads) == 0:
		return ended, 0
	case c.retryLoop.longWait:
		return ended, leisure
	}
	return ended, c.interval()
}

// checkDeadlines checks the calls of one session. It adds the requests that should be sent to all replicas to
// pacing.lost.
func (s *Session) checkDeadlines(timing *timeouts, ended []*Call) []*Call {
	c := s.c
	s.checkQueries(timing.now)
	if s.out.count == 0 {
		s.checkBlocks(timing, timing.now)
		return ended
	}

	oldest := timing.now
	target, _ := c.target()
	s.out.each(func(req *slot) {
		if err := req.ctx.Err(); err != nil {
			ended = append(ended, s.giveUp(req, err))
			return
		}

		// A placeholder's request is retried by its own session, and one that awaits its signature has not left yet.
		if req.elsewhere || req.unsignedIn != nil {
			return
		}
		oldest = min(oldest, req.begun)
		c.oldest = min(c.oldest, req.begun)
		timing.backlog.add(req)

		// The holder's own writes can hold a renewal up anywhere on the way to the primary, even in the system's buffers.
		// Through the backups, it gets past them.
		if req.renewal && timing.now >= max(req.begun+timing.patience, req.due) {
			s.retry(req, timing)
			return
		}
		if c.inTransit(req, timing, target) {
			return
		}

		lost := s.isLost(req, timing)
		if req.sentToAll() {
			// The backoff ends with the primary that caused it.
			newPrimaryHadTime := req.sentAt < c.pace.primaryAt && timing.now >= c.pace.primaryAt+timing.patience/2
			lost = timing.now >= req.due || newPrimaryHadTime
		}
		req.overdue = req.overdue || lost

		// Age alone is a reason too, because a faulty primary can avoid every sign of loss. If the budget has no room
		// for a request, it can still be redirected to a new primary.
		old := !req.sentToAll() && timing.now-req.begun >= maxAge*timing.patience
		if (lost || old) && c.pace.budget.allows(lost) {
			c.pace.lost = append(c.pace.lost, outstanding{s: s, number: req.number})
		} else {
			s.redirect(req, target)
		}
	})

	s.checkBlocks(timing, oldest)
	return ended
}

// redirect queues a request again if it was sent to a different replica from the current target, and is overdue or
// older than the current primary's view. It skips requests that were sent to all replicas, because the backups forward
// them.
func (s *Session) redirect(r *slot, target *conn) {
	stale := r.overdue || r.sentAt < s.c.pace.primaryAt
	misdirected := r.inFlight > 0 && !r.sentToAll() && target != nil && r.to != target.index
	if stale && misdirected {
		r.lost = false
		s.requeue(r)
	}
}

// retryLost sends the requests in pacing.lost to all replicas, as far as the budget allows. The requests that
// have waited longest go first.
func (c *Client) retryLost(t *timeouts) {
	pace := &c.pace
	slices.SortStableFunc(pace.lost, func(a, b outstanding) int {
		x := a.s.out.at(a.number)
		y := b.s.out.at(b.number)
		return cmp.Compare(max(x.begun, x.due), max(y.begun, y.due))
	})

	for _, q := range pace.lost {
		r := q.s.out.at(q.number)
		if !pace.budget.allows(r.overdue) {
			target, _ := c.target()
			q.s.redirect(r, target)
			continue
		}

		pace.budget.spend(r.size())
		q.s.retry(r, t)
	}

	clear(pace.lost)
	pace.lost = pace.lost[:0]
}

// retry sends a request to all replicas, and schedules the next retry with exponential backoff.
func (s *Session) retry(req *slot, t *timeouts) {
	s.c.useAllStreams("a request goes to all replicas")

	// A replica that has already executed the request answers it individually, and not in a block.
	s.ask(req)

	req.wait = min(max(2*req.wait, time.Duration(t.client)), time.Duration(maxBackoff*t.patience))
	req.sentAt = t.now
	req.due = t.now + max(int64(req.wait), s.c.transit(req, t.now))
	req.lost = false

	for _, k := range s.c.conns {
		if !k.behind {
			k.resend = append(k.resend, outstanding{s: s, number: req.number})
		}

		// Other programs may have the same session open, and a replica sends its replies to only a limited number of
		// streams, so ask for the outcome explicitly.
		if s.isTemporary() {
			s.askAbout(req, k)
		}
	}
}

// sendElsewhere arranges to resend the requests that were sent on k's failed stream. If k is the primary, they count as
// lost, so the oldest of them go to all replicas and make the backups start their timers.
//
// In a crowd, they wait for the next primary, or for their usual timeout. The backups replace a dead primary without
// being asked, and would only be held up by copies of everybody's requests.
func (s *Session) sendElsewhere(k *conn) {
	c := s.c
	wasPrimary := c.settled && c.primaryOf(c.view) == k

	s.out.each(func(r *slot) {
		switch {
		case !r.sent || r.to != k.index:
		case wasPrimary && c.isCrowded(k) && r.inFlight > 0:
		case wasPrimary:
			r.markLost()
		default:
			s.requeue(r)
		}
	})
}

// moveSource asks another replica to send the full results, because the current source is disconnected, or so
// slow that f+1 others have answered without it.
func (s *Session) moveSource() {
	c := s.c
	s.blocks.ResetStarved()

	old := s.source
	for i := 1; i < len(c.conns); i++ {
		if next := (old + i) % len(c.conns); c.conns[next].up {
			s.source = next
			break
		}
	}
	if s.source == old {
		return
	}

	// Opening the session again tells each of the two replicas its new role. That affects only future blocks, so the
	// results that are already due must be asked for.
	c.log.Debug("another replica sends results", "client", s.id, "before", old, "now", s.source)
	c.conns[s.source].open(s)
	if c.conns[old].up {
		c.conns[old].open(s)
	}
	s.askAll(c.conns...)
}

// askAll asks the given replicas for the outcome of every outstanding request that has been sent. A replica
// that has already executed a request answers immediately, which matters if the session was not open there at
// the time, or got only a digest. A replica that executes the request later sends a block as usual.
func (s *Session) askAll(conns ...*conn) {
	s.out.each(func(r *slot) {
		if !r.sent {
			return
		}
		s.ask(r)
		for _, k := range conns {
			s.askAbout(r, k)
		}
	})
}
