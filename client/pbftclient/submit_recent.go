package pbftclient

import "context"

// An attempt with an idempotency key names a batch that precedes it (docs/internals/keys.md). An old batch is safe, and
// at worst gets the verdict Stale, which brings a newer one. A batch that has not been executed is not safe, because a
// faulty replica could hold the attempt back until it looks new. The client therefore takes the batch only from f+1
// replicas, and keeps it however old it gets, but never across a seal, which may use the numbers of batches again.

// A recentBatch is the batch of the last outcome that f+1 replicas have confirmed. It is guarded by the client's mutex.
type recentBatch struct {
	n       uint64 // n is 0 if no batch is known.
	dropped int64  // dropped is when there may last have been a seal.
}

// note records a batch from the answers to a question that was asked at the given time. If that was before a seal, some
// of the answers may be from before it too.
func (r *recentBatch) note(n uint64, asked int64) {
	if n > 0 && asked >= r.dropped {
		r.n = n
	}
}

// dropBatch forgets the recent batch, because there may have been a seal.
func (c *Client) dropBatch() { c.recent = recentBatch{dropped: c.now()} }

// noticeOutage drops the recent batch if all correct replicas may have stopped. That precedes every seal, whereas news
// of the next epoch arrives only after it, and never reaches a client without a key.
func (c *Client) noticeOutage() {
	if !c.voters.Vouch(c.voters.Where(func(i int) bool { return c.conns[i].connected() || c.conns[i].err == nil })) {
		c.dropBatch()
	}
}

// knownBatch returns the recent batch, or 0. It locks c.mu.
func (c *Client) knownBatch() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.recent.n
}

// learnBatch asks a quorum about a client id if no batch is known, which is cheaper than a stale attempt. A write needs
// only f+1 answers, so it does not wait long for the others.
func (c *Client) learnBatch(ctx context.Context, id string) {
	c.mu.Lock()
	mustAsk := c.recent.n == 0 && c.reachesQuorum()
	patience := c.patience()
	c.mu.Unlock()

	if mustAsk {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		_, _ = c.survey(ctx, id, unreserved) // The attempt reports any failure that lasts.
	}
}
