package idempotency

import (
	"sync"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// recentFor is how long a batch serves as Header.Since. It leaves an attempt most of the shortest grace period.
const recentFor = rules.MinKeyGrace / 10

// A Recent remembers a batch that was executed a moment ago, so that a busy replica need not ask its executor for the
// Header.Since of every caller. Clients would have to ask over the network, and so keep their batch for longer.
// A Recent is safe for concurrent use.
type Recent struct {
	mu    sync.Mutex
	batch uint64
	noted time.Time
}

// Batch returns the batch, and reports whether it is still recent.
func (r *Recent) Batch() (n uint64, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.batch, time.Since(r.noted) < recentFor
}

// Note records a batch that has just been executed.
func (r *Recent) Note(n uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.batch = n
	r.noted = time.Now()
}
