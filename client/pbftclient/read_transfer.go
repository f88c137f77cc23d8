package pbftclient

import (
	"sync/atomic"
	"time"
)

// A large result takes a while to cross a slow downlink. Ordering or repeating the read would put further copies on the
// same link, which would make the following reads late too. The client therefore postpones that during a transfer.

const (
	// largeMessage is how many bytes of a message must have arrived for it to count as a transfer in progress.
	largeMessage = 8 << 10

	// transferGap is how long the downlink counts as busy after a transfer has made progress. It bridges the time between
	// two packets, and between two messages.
	transferGap = 500 * time.Millisecond

	// maxUnprovenWait limits the extra time that a read gets for transfers that faulty replicas could be staging.
	maxUnprovenWait = 10 * time.Second
)

// A transfer tracks the arrival of large messages from one replica. It counts the bytes of the whole connection,
// including the responses to other calls.
type transfer struct {
	start atomic.Int64 // start is the number of bytes that had arrived when the last message was complete.

	// These fields are guarded by the client's mutex.
	received  int64 // received is the number of bytes that had arrived at the last check.
	busyUntil int64 // busyUntil is transferGap after the last progress.
}

// checkTransfers reports whether a large message from any replica has recently made progress.
func (c *Client) checkTransfers(now int64) (busy bool) {
	for _, k := range c.conns {
		if !k.up || k.absent() {
			continue
		}

		t := &k.transfer
		received := k.grpc.Received()
		if received > t.received && received-t.start.Load() >= largeMessage {
			t.busyUntil = now + int64(transferGap)
		}
		t.received = received
		busy = busy || now < t.busyUntil
	}
	return busy
}

// allowForTransfers extends a read's time by one interval of the retry loop, because its answers may be queued on a
// busy downlink. More than f answers must be missing, so faulty replicas cannot prolong a read that all correct ones
// have answered.
func (c *Client) allowForTransfers(r *reading) {
	missing := c.voters.Where(func(i int) bool {
		// A read as of a given batch has only pinned queries, and no first answers.
		return !c.conns[i].up || (r.goal.kind != givenBatch && !r.answered(i))
	})
	if r.pinning != nil {
		missing |= c.awaited(r.pinning, false)
	}

	limit := maxUnprovenWait
	sending := c.voters.Where(func(i int) bool { return c.conns[i].transfer.busyUntil > r.begun })
	if c.voters.Vouch(sending) {
		limit = maxReadSlack // A correct replica has been sending large messages too.
	}

	if c.voters.Vouch(missing) && r.transferWait < limit {
		r.transferWait += c.interval()
	}
}
