package pbftclient

import (
	"slices"
	"time"
)

// A large result takes a while to cross a slow downlink. Ordering or repeating the read would put further copies on the
// same link, which would make the following reads late too. The time of the transfer therefore does not count.

const (
	// largeMessage is how many bytes of a message must have arrived for it to count as a transfer in progress.
	largeMessage = 8 << 10

	// maxTransferWait limits the extra time that one read gets for transfers.
	maxTransferWait = 10 * time.Second
)

// isTransferring reports whether a large message from the replica has arrived only in part. It counts the bytes of the
// whole connection, so the responses to other calls can also make it true until the next message.
func (k *conn) isTransferring() bool {
	return k.up && k.grpc.Received()-k.messageEnd.Load() >= largeMessage
}

// allowForTransfers extends a read's time by one interval of the retry loop if its answers may be queued on the
// downlink. More than f answers must be missing, so faulty replicas cannot prolong a read that all correct ones have
// answered.
func (c *Client) allowForTransfers(r *reading) {
	if r.through != nil || !slices.ContainsFunc(c.conns, (*conn).isTransferring) {
		return
	}
	missing := c.voters.Where(func(i int) bool { return !c.conns[i].up || r.goal.kind != givenBatch && !r.answered(i) })
	if r.pinning != nil {
		missing |= c.awaited(r.pinning, false)
	}
	if c.voters.Vouch(missing) {
		r.transferWait = min(r.transferWait+c.interval(), maxTransferWait)
	}
}
