package pbftclient

import (
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// This file decides when a read is late. Asking more replicas, or ordering the read, helps against a few replicas that
// lag behind the rest. If a correct replica is slow, or a link is full, both only add to the load. A read's time
// therefore runs only while it waits for replicas that could all be faulty.

const (
	// readHedge is how long a read waits, in addition to the expected network latency, before it also asks the remaining
	// replicas.
	readHedge = 50 * time.Millisecond

	// slowFor is how long a replica remains the last choice for reads, as a multiple of the delay that it has caused.
	slowFor = 20

	// resultGap is how long a replica that is sending may take between two answers before others are asked too.
	resultGap = 2 * time.Second

	// maxSilence is how long a replica may owe answers without giving any. It is longer than a replica keeps a read in its
	// queue.
	maxSilence = 4 * time.Second

	// maxUnprovenWait limits the wait for transfers that faulty replicas could be staging.
	maxUnprovenWait = 10 * time.Second

	// A replica counts as sending once largeMessage bytes of a message have arrived, and for transferGap after the last
	// progress. That bridges the time between two packets, and between two messages.
	largeMessage = 8 << 10
	transferGap  = 500 * time.Millisecond

	// Results of mediumResult bytes can fill a link without any large message, so each counts as sending for a moment.
	mediumResult = 1 << 10

	// A useless first answer adds uselessCost to its replica's doubt, and any other takes off one. Above maxDoubt, the
	// replica becomes the last choice. That takes three useless answers in a row, or more than a quarter in the long run.
	uselessCost = 3
	maxDoubt    = 2 * uselessCost
)

// readProgress is what shows whether a replica is working on the client's reads. The bytes are those of the whole
// connection, including the responses to other calls.
type readProgress struct {
	start atomic.Int64 // start is the number of bytes that had arrived when the last message was complete.

	// These fields are guarded by the client's mutex.
	received     int64 // received is the number of bytes that had arrived at the last check.
	sendingUntil int64 // sendingUntil is until when the replica counts as sending.
	answeredAt   int64 // answeredAt is when the replica last answered a read that was still pending.
	owedSince    int64 // owedSince is when the replica's present silence was first noticed, or 0.
	doubt        int   // doubt grows with the replica's useless answers; see uselessCost.
}

// hedgeAfter returns how long a read waits for the nearest quorum before it asks the other replicas.
func (c *Client) hedgeAfter() time.Duration { return readHedge + c.roundTrip()*3/2 }

// checkTransfers returns the replicas that are sending a large message.
func (c *Client) checkTransfers(now int64) quorum.Set {
	return c.voters.Where(func(i int) bool {
		k := c.conns[i]
		if !k.up || k.absent() {
			return false
		}

		p := &k.reading
		received := k.grpc.Received()
		if received > p.received && received-p.start.Load() >= largeMessage {
			p.sendingUntil = now + int64(transferGap)
		}
		p.received = received
		return now < p.sendingUntil
	})
}

// checkReads ends the reads whose context has ended, and the attempts that are late.
func (c *Client) checkReads(now int64, ended []*Call) []*Call {
	c.clock = now
	sending := c.checkTransfers(now)
	for _, r := range c.reads {
		if err := r.ctx.Err(); err != nil {
			ended = append(ended, c.giveUpRead(r, err))
			continue
		}
		c.oldest = min(c.oldest, r.begun)

		switch {
		case r.through == nil && c.isLate(r, sending):
			ended = c.failRead(r, c.failure(r), ended)
		case r.through != nil && c.isLateThrough(r, sending):
			c.useAllStreams("a read is late")
			ended = c.failRead(r, errAgain, ended)
		}
	}
	return ended
}

// isLateThrough reports whether a read has waited too long on a single stream. There are no other replicas to compare
// with, so the client goes by its recent reads.
func (c *Client) isLateThrough(r *reading, sending quorum.Set) bool {
	overdue := time.Duration(c.clock-r.begun) > c.pace.readWait.timeout(c.lateAfter())
	return !r.through.takesReads() || (overdue && !c.isQueued(r, sending&quorum.SetOf(r.through.index)))
}

// isLate reports whether an attempt should be given up. Before that, it asks the remaining replicas.
func (c *Client) isLate(r *reading, sending quorum.Set) bool {
	age := time.Duration(c.clock - r.begun)
	owing := c.owing(r)
	working := c.working(r, owing, sending)

	// If no quorum can do without the replicas that owe an answer, one of them is correct, unless others are down. In that
	// case a faulty one could hold up this read for ever by answering other reads.
	others := c.voters.Where(func(i int) bool { return c.conns[i].up && c.conns[i].normal }) &^ (owing | r.excused)
	needed := !c.voters.Decide(others)
	if needed && (c.voters.Vouch(working) || (working != 0 && age < maxReadSlack)) {
		r.waited = age
		return false
	}
	if r.hedged {
		return age > r.waited+c.lateAfter()+r.goal.slack
	}

	// If the others have needed a while, the last replica may need a while longer.
	if !needed && age < max(c.hedgeAfter(), r.waited+min(r.waited/2, resultGap)) {
		return false
	}

	// The next reads ask other replicas, so one that abuses the wait for its queue rarely gets the chance.
	c.markSlow(owing, age-r.waited)
	if most, _ := r.answers.Leading(); most != r.answers.Answered() || !c.isQueued(r, sending&owing) {
		c.askOthers(r)
	}
	return false
}

// working returns those of the replicas that owe a read an answer that still seem to be working on it.
func (c *Client) working(r *reading, owing, sending quorum.Set) (working quorum.Set) {
	limit := max(maxSilence, maxStretch*c.patience())
	if c.voters.Vouch(sending) {
		limit = maxReadSlack
	} else if sending != 0 {
		limit = max(limit, maxUnprovenWait)
	}

	for i := range owing.All() {
		p := &c.conns[i].reading
		if p.owedSince == 0 {
			p.owedSince = c.clock
		}

		// While any replica is sending, the answer may be stuck behind its messages on the client's own link. Otherwise
		// a replica that has fallen silent gets its time only once, and not for each read.
		quiet := c.quietFor(r, sending.With(i))
		if sending == 0 {
			quiet = max(quiet, time.Duration(c.clock-p.owedSince))
		}
		if quiet <= limit || r.goal.long {
			working = working.With(i)
		}
	}
	return working
}

// isQueued reports whether a read's answer seems to be on its way from one of the given replicas, which are sending.
func (c *Client) isQueued(r *reading, senders quorum.Set) bool {
	return senders != 0 && c.quietFor(r, senders) < resultGap && time.Duration(c.clock-r.begun) < maxUnprovenWait
}

// quietFor returns how long a read has waited since one of the given replicas last answered any.
func (c *Client) quietFor(r *reading, replicas quorum.Set) time.Duration {
	since := r.begun
	for i := range replicas.All() {
		since = max(since, c.conns[i].reading.answeredAt)
	}
	return time.Duration(c.clock - since)
}

// markSlow makes replicas that have caused a delay the last choice for future reads.
func (c *Client) markSlow(replicas quorum.Set, delay time.Duration) {
	penalty := slowFor * max(delay, c.hedgeAfter())
	for i := range replicas.All() {
		c.conns[i].slowUntil = max(c.conns[i].slowUntil, c.now()+int64(penalty))
	}
}

// rateAnswers makes a replica the last choice if its first answers keep being useless. However promptly it gives them,
// each costs a further round trip. Single ones are forgiven, because a write makes correct replicas differ too.
func (c *Client) rateAnswers(r *reading) {
	useless := r.answers.Useless(c.voters)
	for i := range r.answers.Answered().All() {
		p := &c.conns[i].reading
		if useless.Has(i) {
			p.doubt += uselessCost
		} else {
			p.doubt = max(p.doubt-1, 0)
		}

		if p.doubt > maxDoubt {
			p.doubt = maxDoubt
			c.markSlow(quorum.SetOf(i), 0)
		}
	}
}
