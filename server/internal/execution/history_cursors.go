package execution

import "github.com/pbft-go/pbft/internal/history/feed"

func (e *Engine) stampOf(x *LogEntry) feed.Stamp {
	return feed.Stamp{Era: feed.EraOf(x.cluster(&e.cfg), x.Header.Epoch), TimeUS: x.TimeUS}
}

// CursorAfter returns the cursor that follows batch n. It has no stamp if the history lacks that batch, unless the
// batch is the last one.
func (e *Engine) CursorAfter(n uint64) feed.Cursor {
	c := feed.Cursor{Position: feed.Position{Batch: n + 1}}
	if n > 0 && n == e.lastN {
		c.Stamp = feed.Stamp{Era: feed.EraOf(e.cfg.Cluster, e.Epoch()), TimeUS: e.lastTimeUS}
	}
	for x := range e.batchesIn(n, n, false) {
		c.Stamp = e.stampOf(x)
	}
	return c
}

// Locate says how a cursor relates to the engine's history. A cursor beyond the last batch is foreign, but the engine
// may merely be behind, so that verdict needs a quorum.
func (e *Engine) Locate(c feed.Cursor) feed.Standing {
	n := c.Seen()
	switch {
	case !c.Stamped() || n == 0:
		return feed.Within
	case n > e.lastN:
		return feed.Foreign
	}

	if own := e.CursorAfter(n); own.Stamped() {
		if own.Stamp.Matches(c.Stamp) {
			return feed.Within
		}
		return feed.Foreign
	}

	// The batch is gone. If its era went on beyond it, however, it has not been replaced.
	era := feed.EraOf(e.cfg.Cluster, e.Epoch())
	for x := range e.batches(n, false) {
		era = e.stampOf(x).Era
		break
	}
	if era == c.Stamp.Era {
		return feed.Within
	}

	// Only this cluster has executed the batches after the last rollback.
	if last := e.LastRollback(); last.Happened() && n > last.Batch && !era.SameCluster(c.Stamp.Era) {
		return feed.Foreign
	}
	return feed.Trimmed
}
