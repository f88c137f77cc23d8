package replica

import (
	"context"
	"time"

	"github.com/pbft-go/pbft/server/internal/consensus"
)

// commitClock measures the time from accepting a batch to committing it. Only the event loop may call note.
type commitClock struct {
	durations
	// accepted holds the batches in flight, with batch n at index n modulo the length. A batch whose entry is overwritten
	// is not measured.
	accepted [256]struct {
		n  uint64
		at time.Time
	}
}

// note starts and stops the clock for the batches that one iteration's log records accept and commit.
func (c *commitClock) note(records []consensus.Record) {
	var now time.Time
	for i := range records {
		rec := &records[i]
		if rec.Kind != consensus.RecAccept && rec.Kind != consensus.RecCommitted {
			continue
		}

		if now.IsZero() {
			now = time.Now()
		}

		switch e := &c.accepted[rec.N%uint64(len(c.accepted))]; {
		case rec.Kind == consensus.RecAccept && e.n != rec.N: // a new view does not restart the clock
			e.n = rec.N
			e.at = now
		case rec.Kind == consensus.RecCommitted && e.n == rec.N:
			c.observe(now.Sub(e.at))
		}
	}
}

// collectPace collects this replica's assessment of the primary's speed.
func (r *Replica) collectPace(ctx context.Context, to scrape) {
	pace, err := askLoop(ctx, r, func() consensus.PaceInfo { return r.core.Pace() })
	if err != nil {
		return
	}

	gauge(to, "pbft_primary_turnaround_seconds",
		"Mean time for which this backup waits for a request to be executed, or 0 if it has not been measured.",
		pace.Turnaround*tick.Seconds())
	gauge(to, "pbft_primary_allowance_seconds",
		"Longest turnaround of the primary that the delays between the backups can explain, or 0 if it is unknown.",
		pace.Allowed*tick.Seconds())
	gauge(to, "pbft_primary_accused", "Whether this replica wants the primary replaced.",
		truth(pace.Accused))
}
