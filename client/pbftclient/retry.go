package pbftclient

import (
	"time"

	"github.com/pbft-go/pbft/wire"
)

const (
	// lookInterval is how often outstanding requests are checked, unless Options.Retry
	// is very short.
	lookInterval = 20 * time.Millisecond
	// longLookInterval is the same while only a late answer can need a check. Clients with one stream are many, and
	// at lookInterval they would check more often than they send.
	longLookInterval = 100 * time.Millisecond
	// maxBackoff bounds the exponential backoff, as a multiple of Options.Retry.
	maxBackoff = 8
)

// stir starts watch when the first request becomes outstanding.
func (c *Client) stir() {
	select {
	case c.stirred <- struct{}{}:
	default:
	}
}

// lookSoon ends a wait of longLookInterval. The client's mutex must be held.
func (c *Client) lookSoon() {
	if !c.longWait {
		return
	}
	c.longWait = false
	select {
	case c.lookNow <- struct{}{}:
	default:
	}
}

// watchContexts is called before a call whose context nobody else waits on.
func (c *Client) watchContexts() {
	if !c.contexts.Load() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.contexts.Store(true)
		c.lookSoon()
	}
}

func (c *Client) interval() time.Duration {
	return max(time.Millisecond, min(lookInterval, c.o.Retry/4))
}

// watch checks outstanding requests until there are none.
func (c *Client) watch() {
	t := time.NewTimer(c.interval())
	defer t.Stop()
	for {
		select {
		case <-c.stirred:
		case <-c.ctx.Done():
			return
		}
		for next := c.interval(); next > 0; {
			t.Reset(next)
			select {
			case <-t.C:
			case <-c.lookNow:
			case <-c.ctx.Done():
				return
			}
			var ended []*Call
			ended, next = c.look()
			finished(ended)
		}
	}
}

// look ends calls whose context has ended, and retries requests that take too long. It
// returns the time until the next check, or 0 if no call is left.
func (c *Client) look() (ended []*Call, next time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	for _, k := range c.conns {
		// A replica that has not read the last retransmissions gets no more.
		k.behind = !k.up || len(k.resend) > 0
	}
	c.oldest, c.longWait = now, c.streams.phase == vouched && c.questions == 0 && !c.contexts.Load()
	c.each(func(s *Session) { ended = s.look(now, ended) })
	for _, k := range c.conns {
		if k.up && len(k.resend) > 0 {
			k.wakeUp()
		}
	}
	c.wakeTarget()
	ended = c.lookAtReads(now, ended)
	c.chooseStreams(now, c.oldest)
	switch {
	case c.outstanding+c.questions+len(c.reads) == 0:
		return ended, 0
	case c.longWait:
		return ended, max(c.interval(), min(longLookInterval, c.o.Retry/10))
	}
	return ended, c.interval()
}

// look checks one session.
func (s *Session) look(now int64, ended []*Call) []*Call {
	s.lookAtQueries(now)
	if s.out.count == 0 {
		return ended
	}
	// Calls with short deadlines end before they are due. The backups must hear of them nevertheless.
	ignored := s.c.gaveUp != 0 && now-s.c.gaveUp >= int64(s.c.o.Retry)
	s.out.each(func(r *slot) {
		if err := r.ctx.Err(); err != nil {
			ended = append(ended, s.giveUp(r, err))
			return
		}
		if !r.elsewhere {
			s.c.oldest = min(s.c.oldest, r.begun)
		}
		if r.again != 0 && now >= r.again {
			r.again = 0
			s.enqueue(r)
		}
		s.c.longWait = s.c.longWait && r.again == 0
		if retried := r.wait > s.c.o.Retry; now >= r.due || ignored && !retried && !r.elsewhere {
			s.retry(r, now)
		}
	})
	if t := &s.tally; t.starved != 0 && now-t.since > int64(s.c.o.Retry/2) {
		s.moveSource()
	}
	return ended
}

// retry sends a request to all replicas. It continues until the context ends.
func (s *Session) retry(r *slot, now int64) {
	s.c.useAllStreams("a request goes to all replicas")
	s.ask(r)
	r.due = now + int64(r.wait)
	r.wait = min(2*r.wait, maxBackoff*s.c.o.Retry)
	for _, k := range s.c.conns {
		if !k.behind {
			k.resend = append(k.resend, outstanding{s, r.number})
		}
		if s.isSingle() { // other programs may have the same session open, on more streams than a replica replies to unasked
			k.ask(wire.OutcomeQuery{Handle: s.handle, Number: r.number, Session: s.session})
		}
	}
}

// sendElsewhere sends requests again after the stream that they were sent on has
// failed: to the primary or, if that was it, to all replicas, which then start their
// timers.
func (s *Session) sendElsewhere(k *conn) {
	c := s.c
	wasPrimary := c.settled && c.members[c.view%uint64(len(c.members))] == k.index
	s.out.each(func(r *slot) {
		switch {
		case !r.sent || r.to != k.index:
		case wasPrimary:
			r.due = c.now()
		default:
			s.enqueue(r)
		}
	})
}

// moveSource makes another replica send full results, because the current one is slow
// or gone: f+1 others have answered without it.
func (s *Session) moveSource() {
	c := s.c
	s.tally.starved = 0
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
	c.log.Debug("another replica sends results", "client", s.id, "before", old, "now", s.source)
	c.conns[s.source].open(s)
	if c.conns[old].up {
		c.conns[old].open(s)
	}
	s.askAll(c.conns...)
}

// askAll queries replicas for the outcome of everything that was sent. A replica that
// executed a request before the session was opened there, or sent only a digest,
// answers now; one that executes it later sends a block.
func (s *Session) askAll(conns ...*conn) {
	s.out.each(func(r *slot) {
		if !r.sent {
			return
		}
		s.ask(r)
		for _, k := range conns {
			k.ask(wire.OutcomeQuery{Handle: s.handle, Number: r.number, Session: s.session})
		}
	})
}
