package wait

import (
	"context"
	"time"
)

// A Backoff spaces out the attempts of a retry loop. Its pauses begin at First, and double up to Max.
type Backoff struct {
	First, Max time.Duration

	last time.Duration // last is the previous pause, or zero if there has been none.
}

// Next returns the next pause.
func (b *Backoff) Next() time.Duration {
	b.last = min(max(2*b.last, b.First), b.Max)
	return b.last
}

// Sleep waits for the next pause, and reports false if ctx ends first.
func (b *Backoff) Sleep(ctx context.Context) bool { return Sleep(ctx, b.Next()) }

// Reset makes the pauses begin at First again. Call it after an attempt has succeeded.
func (b *Backoff) Reset() { b.last = 0 }
