package pbftclient

import (
	"time"

	"github.com/pbft-go/pbft/internal/client/private"
)

// This file decides when a read is late, and what the client then does.

const (
	// readHedge is how long a read waits, in addition to the expected network latency, before it also asks the remaining
	// replicas.
	readHedge = 50 * time.Millisecond

	// slowFor is how long a replica remains the last choice for reads after it was late, as a multiple of
	// Client.hedgeAfter.
	slowFor = 20

	// largeWait is how much longer a read waits for a large result, because a second copy would share its link.
	// It also covers the time for which replicas keep a paused read.
	largeWait = 2 * time.Second
)

// hedgeAfter returns how long a read waits for the nearest quorum before it asks the other replicas.
func (c *Client) hedgeAfter() time.Duration { return readHedge + c.roundTrip()*3/2 }

// checkReads ends the reads whose context has ended. If a read is taking too long, it first asks more
// replicas, and later has the operation ordered.
func (c *Client) checkReads(now int64, ended []*Call) []*Call {
	busy := c.checkTransfers(now)
	for _, read := range c.reads {
		age := time.Duration(now - read.begun)
		if err := read.ctx.Err(); err != nil {
			ended = append(ended, c.giveUpRead(read, err))
			continue
		}
		c.oldest = min(c.oldest, read.begun)

		// No replica is late with a long read until a correct one has answered, which takes f+1 answers. The slack
		// grows, because replicas that are asked later will need just as much time.
		stillWorking := read.isLong() && len(read.answers) < c.voters.Witnesses() &&
			len(read.answers)+c.unanswered(read) >= c.quorum()
		if stillWorking {
			read.begun = now
			read.goal.slack += 2 * age
			continue
		}

		if len(read.answers) == 0 && c.unanswered(read) > 0 {
			read.queued = age
		}
		hedgeAfter, lateAfter := c.readTimeouts(read)

		beforeHedging, beforeOrdering := c.extraWaits(read)
		if age >= hedgeAfter && !read.hedged {
			// The penalty grows with the extra wait, so a replica that abuses that wait is rarely asked again.
			c.markSlow(read, now+int64(slowFor*min(age, beforeHedging)))
			if age >= hedgeAfter+beforeHedging {
				c.askOthers(read)
			}
		}

		if busy && read.through == nil {
			c.allowForTransfers(read)
		}
		if read.through != nil && age > lateAfter {
			c.useAllStreams("a read is late")
		}

		late := age > lateAfter+read.goal.slack+read.transferWait+beforeOrdering
		cutOff := read.through != nil && !read.through.up
		if late || cutOff {
			ended = c.order(read, ended)
		}
	}
	return ended
}

// readTimeouts returns the ages at which an ordinary read goes to the remaining replicas, and at which it is ordered.
//
// Both steps help against a few replicas that are slower than the rest. If all are slow, they only add to the load, so
// the timeouts grow with the wait for the first answer, which no faulty replica can prolong. A single stream offers no
// such comparison, so there the client goes by its recent reads.
func (c *Client) readTimeouts(r *reading) (hedge, late time.Duration) {
	if r.through != nil {
		return c.hedgeAfter(), c.pace.readWait.timeout(c.lateAfter())
	}

	stretched := min(3*r.queued, maxStretch*c.patience())
	return max(c.hedgeAfter(), stretched/2), max(c.lateAfter(), stretched)
}

func (r *reading) isLong() bool { return r.goal.hint == private.LongRead }

// extraWaits returns how much longer than usual a read waits before it asks more replicas, and before it is ordered.
func (c *Client) extraWaits(r *reading) (beforeHedging, beforeOrdering time.Duration) {
	if r.isLong() {
		return largeWait, 2 * largeWait
	}
	if r.goal.hint != private.LargeResult || r.goal.kind == givenBatch { // Session.ReadAt has its own slack.
		return 0, 0
	}
	if !c.isOwedAnswer(r) { // The replicas that have not answered are disconnected.
		return 0, 0
	}

	if _, full := r.agreed(); full == nil {
		beforeHedging = largeWait
	}

	// Even a digest may be late, because each replica pauses a name's expensive reads at different moments. Ordering the
	// read could make the primary pause the name's writes too.
	return beforeHedging, 2 * largeWait
}

// markSlow makes the replicas that have not answered a read the last choice for future reads.
func (c *Client) markSlow(r *reading, now int64) {
	for _, i := range c.members {
		if r.asked&(1<<i) != 0 && !r.answered(i) {
			c.conns[i].slowUntil = max(c.conns[i].slowUntil, now+int64(slowFor*c.hedgeAfter()))
		}
	}
}
