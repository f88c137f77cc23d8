package replica

import (
	"time"

	"github.com/pbft-go/pbft/server/execution"
)

// slowTimerBatch is the duration from which a batch that has fired timers is followed by a rest.
const slowTimerBatch = 100 * time.Millisecond

// restAfterTimers postpones the next batch for timers if the last one was slow. Requests are still ordered at once.
//
// Timers that keep setting themselves would otherwise leave no gap between batches. A client needs several queries to
// connect, and each of them would wait for a whole batch. The time of the wake-up is only advice to this replica's
// core, so replicas need not agree on it.
func (x *executor) restAfterTimers(out *execution.Output) {
	if len(out.Fired) == 0 || out.Executed.WakeUS == 0 {
		return
	}

	took := time.Since(x.batchBegan)
	if took < slowTimerBatch {
		return
	}

	// Faster backups may not rest, and must not lose patience with this replica.
	rest := min(took, x.r.config().ViewChangeTimeout/4)
	out.Executed.WakeUS = max(out.Executed.WakeUS, time.Now().Add(rest).UnixMicro())
}
