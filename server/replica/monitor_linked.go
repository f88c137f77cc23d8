package replica

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// This file decides when a rolling update may go on to the next replica, which "/readyz?linked" reports.

// arrivalInterval is the time between two looks at the history, until it has arrived.
const arrivalInterval = 100 * time.Millisecond

// arrival records what a replica has achieved since its start. Nothing is ever reset, or one stopped or lying replica
// would fail the probes of all the others.
type arrival struct {
	linked   atomic.Bool // linked is set once the replica has voted while linked to all other voters.
	refilled atomic.Bool // refilled is set once it has then had all the history that it can fetch.
}

// Linked implements gateway.Member.
func (b served) Linked() error {
	members := len(b.members())
	hasSpare := members > b.quorum()

	switch {
	case !b.arrival.linked.Load():
		return fmt.Errorf("since its start, replica %d has not been linked to all %d voters, and now counts %d, "+
			"including itself: run pbft status --wait to see which are missing", b.o.Index, members, b.voters())
	case hasSpare && !b.arrival.refilled.Load():
		return fmt.Errorf("replica %d is still fetching its history from the others, so no other disk may be lost yet: "+
			"run pbft status to see which batches it lacks", b.o.Index)
	}
	return nil
}

// noteLinks sets arrival.linked. The event loop calls it at every tick, so that the answer to a probe does not depend
// on when earlier ones were made.
func (r *Replica) noteLinks(info *consensus.Info) {
	if !r.arrival.linked.Load() && info.Status == message.Normal && r.voters() >= len(r.members()) {
		r.arrival.linked.Store(true)
	}
}

// awaitHistory sets arrival.refilled, and returns when it has done so or ctx ends.
func (r *Replica) awaitHistory(ctx context.Context) {
	for wait.Sleep(ctx, arrivalInterval) {
		// A replica that is still catching up may yet skip batches.
		if !r.arrival.linked.Load() || (served{r}).Ready() != nil {
			continue
		}

		history, err := inspectExecutor(ctx, r.exec, (*execution.Engine).HistoryStatus)
		if err == nil && !isRefilling(history) {
			r.arrival.refilled.Store(true)
			return
		}
	}
}

// isRefilling reports whether waiting could make a history more complete. h is nil if there is no disk.
func isRefilling(h *execution.HistoryStatus) bool {
	if h == nil {
		return false
	}

	// A batch counts as lost only once every voter has said that it has no copy.
	batches := h.Wanted.Minus(h.Held[archive.Batch]).Minus(h.Lost)
	return h.Suspect || len(batches.Union(h.Missing).Union(h.Scarce).Minus(h.Unconfirmed)) > 0
}
