package replica

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/gateway"
	"github.com/pbft-go/pbft/server/internal/search"
)

// outcomeSearch is how long one question may search the history. Together with the gateway's limit on questions per
// second, it bounds the searches that wait. If the time runs out, the next search skips what this one has read.
const outcomeSearch = 2 * time.Second

// draftOutcome completes the draft for SUBJECT_OUTCOME, and passes it to done. It runs on the executor, but searches
// the history in the background.
func (b served) draftOutcome(asker int, d *gateway.Draft, q *message.FetchSignature, done func(*gateway.Draft)) {
	engine := b.exec.Engine
	query := signedanswer.ParseOutcomeQuery(q.Op)
	low, next := engine.ClientInfo(query.Client)
	d.Next = next

	switch result, session := engine.Lookup(query.Client, 0, query.Number); {
	case result.Status == request.StatusOK:
		b.setAnswer(d, q, "", signedanswer.ExecutedUnder(session))
	case engine.Spent(query.Client, query.Number):
		b.setAnswer(d, q, "", signedanswer.ClosedUnused())
	case query.Number >= low:
		d.Err = status.Errorf(codes.NotFound, "request %d of client %q has not been executed yet",
			query.Number, query.Client)
	default:
		// The number is closed, and only the history can tell whether it was used. The search waits for the executor at
		// every step, so it would deadlock on this goroutine.
		go func() {
			d.Err = b.searchOutcome(asker, d, q)
			done(d)
		}()
		return
	}
	done(d)
}

// searchOutcome completes the draft for a number that was closed by batch d.N, so that no later batch matters.
func (b served) searchOutcome(asker int, d *gateway.Draft, q *message.FetchSignature) error {
	ctx, cancel := context.WithTimeout(context.Background(), outcomeSearch)
	defer cancel()

	query := signedanswer.ParseOutcomeQuery(q.Op)
	since, err := b.safeSince(ctx, query.Since)
	if err != nil {
		return fmt.Errorf("it has not finished reading its audit trail: %w", err)
	}

	found, err := b.exec.finder.Search(ctx, b.searcherName(asker, q), search.ReceiptQuery{
		Client: query.Client,
		Number: query.Number,
		In:     archive.Span(min(since, d.N)+1, d.N),
		Window: uint64(b.cfg.ClientWindow),
	})
	switch {
	case err != nil:
		return fmt.Errorf("it has not finished searching its history: %w", err)
	case found.Batch > 0:
		b.setAnswer(d, q, "", signedanswer.ExecutedUnder(found.Session))
	case len(found.Missing) > 0:
		// A client that is told that its number went unused may send the operation again under another one. If a
		// missing batch holds the request, the operation would then be executed twice.
		if err := b.exec.checkRefilled(ctx, found.Missing); err != nil {
			return err
		}
		return status.Errorf(codes.OutOfRange, "this replica cannot tell whether request %d of client %q was executed, "+
			"because batch %d is not in its history (see docs/operations.md#disks)",
			query.Number, query.Client, found.Missing[0].First)
	default:
		b.setAnswer(d, q, "", signedanswer.ClosedUnused())
	}
	return nil
}

// searcherName returns the name in whose turns the history is searched for a question. A peer could invent callers in
// order to get more turns, so all its questions share one name.
func (b served) searcherName(asker int, q *message.FetchSignature) string {
	if asker != b.o.Index {
		return fmt.Sprint("/replica ", asker)
	}
	return q.Caller
}

// checkRefilled returns an error if the replica is about to fetch any of the given batches from its peers. OUT_OF_RANGE
// is final, so it must not be the answer while the history is only incomplete for the moment.
func (x *executor) checkRefilled(ctx context.Context, batches archive.Ranges) error {
	// A search may use up its time and still reach a finding.
	h, err := askExecutor(context.WithoutCancel(ctx), x, (*execution.Engine).HistoryStatus)
	if err != nil {
		return err
	}
	return awaitsRefill(h, batches)
}

// awaitsRefill is like checkRefilled, given the status of the history, which may be nil.
func awaitsRefill(h *execution.HistoryStatus, batches archive.Ranges) error {
	if h == nil {
		return nil
	}

	coming := batches.Intersect(h.Missing).Minus(h.Held[archive.Batch]).Minus(h.Unconfirmed)
	if len(coming) > 0 {
		return fmt.Errorf("it is still fetching batch %d of its history; try again, or ask another replica", coming[0].First)
	}
	return nil
}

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
