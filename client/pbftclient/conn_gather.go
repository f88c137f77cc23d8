package pbftclient

import (
	"time"

	"github.com/pbft-go/pbft/client/internal/privateapi"
)

// Each group costs a signature and its verification at every replica, and each batch a round of votes and a sync. A
// busy client therefore lets new requests gather until they are as many as those that are unanswered. The primary
// orders two batches at a time, so most of them would otherwise have waited there.
//
// One or two callers never wait. Nor does anybody at a distance, where the primary orders more batches at a time, and
// requests are unanswered because they are on their way.

// maxGathering is the longest time for which a request is held back, whatever the primary does with earlier ones.
const maxGathering = 30 * time.Millisecond

// A gathering holds the queued requests of all sessions back. It is guarded by the client's mutex.
type gathering struct {
	alarm    *time.Timer // alarm ends the gathering. It is nil while there is none.
	requests int
	bytes    int
}

func (g *gathering) isOpen() bool { return g.alarm != nil }

// joinGathering is called for a request that is about to be queued. Only the first one can open a gathering.
func (c *Client) joinGathering(r *slot) {
	g := &c.gathering
	if len(c.waiting) == 0 && c.pace.throttle.requests > 1 && c.isNear(c.primaryOf(c.view)) {
		g.alarm = time.AfterFunc(maxGathering, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.endGathering()
		})
	}
	if !g.isOpen() {
		return
	}

	g.requests++
	g.bytes += r.size()
	if r.renewal || r.sent || g.bytes >= maxFrame || privateapi.IsKeepAlive(r.ctx) {
		c.endGathering()
	} else {
		c.reviewGathering()
	}
}

// reviewGathering ends the gathering if it has caught up with the unanswered requests.
func (c *Client) reviewGathering() {
	if c.gathering.requests >= c.pace.throttle.requests {
		c.endGathering()
	}
}

// endGathering has the requests of the gathering sent, if there is one.
func (c *Client) endGathering() {
	if c.gathering.isOpen() {
		c.gathering.alarm.Stop()
		c.gathering = gathering{}
		c.wakeTarget()
	}
}
