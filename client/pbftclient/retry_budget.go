package pbftclient

import "time"

// A request that is sent to all replicas is relayed by each of them, so it costs many times its size. A few such
// requests are enough to start the backups' timers, and the client sends the rest directly to the new primary.

const (
	// retryBytes is the total size of the requests that may be sent to all replicas in each period of Client.patience.
	// This allowance halves, down to minRetryBytes, while no request is answered. It grows, up to maxRetryBytes, while the
	// only requests that are answered are those that were sent to all replicas.
	retryBytes    = 64 << 10
	minRetryBytes = 8 << 10
	maxRetryBytes = 4 << 20
)

// A budget limits the total size of the requests that are sent to all replicas.
type budget struct {
	since   int64 // since is when the current period began.
	grant   int   // grant is the allowance for the current period, in bytes.
	left    int   // left is the remaining allowance. A large request can make it negative.
	used    bool  // used is set once a request has been sent in this period.
	rescued int   // rescued is the size of the requests that were sent to all and answered in this period.
}

// renewBudget begins a new period if the current one is over.
func (c *Client) renewBudget(now int64) {
	pace := &c.pace
	current := &c.pace.budget
	period := c.patience()
	if current.grant > 0 && time.Duration(now-current.since) < period {
		return
	}

	grant := retryBytes
	switch {
	case current.used && pace.answeredAt <= current.since:
		// The last retries brought no answer, and more of them would only add to the load.
		grant = max(min(current.grant, retryBytes)/2, minRetryBytes)
	case time.Duration(now-pace.servedAt) >= maxStretch*period:
		// No request has got through directly for a long time, so the backups are the only way to the primary.
		grant = min(max(grant, 2*current.rescued), maxRetryBytes)
	}

	// A debt carries over into the new period, but an unused allowance does not.
	*current = budget{since: now, grant: grant, left: min(current.left, 0) + grant}
}

// allows reports whether another request may be sent to all replicas. A request that is known to be lost is always
// allowed if it is the first in the period, so that an overdrawn budget cannot keep the backups from noticing a faulty
// primary.
func (b *budget) allows(lost bool) bool { return b.left > 0 || (lost && !b.used) }

func (b *budget) spend(size int) {
	b.left = max(b.left-size, -maxRetryBytes)
	b.used = true
}
