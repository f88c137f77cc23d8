package replica

import (
	"context"
	"sync/atomic"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// A caller shortens the search for its request by naming a batch that was executed before the request existed. But a
// restore, or a seal that drops batches, uses batch numbers a second time. A request that was made after batch 500 can
// then be executed in batch 130. Nothing tells which batch 500 a caller means, or how many batches were lost, so the
// search must include everything after the cluster's first seal or restore.

// A firstBreak finds the first seal or restore in the audit trail. It is safe for concurrent use. The trail only grows,
// so every search resumes where an earlier one has ended.
type firstBreak struct {
	read  atomic.Uint64 // read is the serial number of an act up to which there is none.
	batch atomic.Uint64 // batch is the first batch with requests after it, or 0 if none has been found.
}

// find returns the first batch that has executed requests after a seal or a restore, or 0 if there is none.
func (f *firstBreak) find(ctx context.Context, x *executor) (uint64, error) {
	for f.batch.Load() == 0 {
		acts, err := askExecutor(ctx, x, func(e *execution.Engine) []request.Act {
			page, _ := e.Acts(f.read.Load())
			return page
		})
		if err != nil || len(acts) == 0 {
			return 0, err
		}

		for _, act := range acts {
			if act.Kind == request.ActSeal || act.Kind == request.ActRestore {
				f.batch.CompareAndSwap(0, act.Batch) // The act has no batch until requests are executed again.
				return act.Batch, nil
			}
			f.read.Store(act.Serial)
		}
	}
	return f.batch.Load(), nil
}

// safeSince returns a batch that certainly precedes the execution of a request whose caller has named the batch since.
func (b served) safeSince(ctx context.Context, since uint64) (uint64, error) {
	resumed, err := b.firstBreak.find(ctx, b.exec)
	switch {
	case err != nil:
		return 0, err
	case resumed > 0:
		return min(since, resumed-1), nil
	case len(b.file.FormerIDs) > 0: // The restore may be older than the audit trail.
		return 0, nil
	}
	return since, nil
}
