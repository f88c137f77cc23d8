package search

import (
	"context"
	"iter"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/server/internal/cputime"
)

const (
	// A step ends once it has read stepBytes. Each batch counts as batchBytes more than its size.
	stepBytes  = 512 << 10
	batchBytes = 2 << 10

	// searchShare is the reciprocal of the share of the time that all searches get while the replica is busy.
	searchShare = 10
)

// A History holds executed batches. It is implemented by execution.Engine.
type History interface {
	Holdings() archive.Holdings
	Records(first, last uint64, bodies bool) iter.Seq[*archive.Record]
}

// A ReceiptFinder finds the batch that executed a request, once the client table has forgotten it.
//
// The history has no index on disk. Instead, every search adds the batches that it reads to a summary in memory, which
// spares later searches from reading them. A replica that is never asked for an old receipt therefore pays nothing.
//
// It is safe for concurrent use.
//
// Callers take turns, one step at a time, so a caller gets no more time by searching for many requests at once. The
// gateway's limits on the rate and the duration of calls bound the number of searches that wait.
type ReceiptFinder struct {
	use     func(func(History)) error
	steps   *cputime.Scheduler
	summary summary     // Only the current step may use summary.
	stale   atomic.Bool // stale is set if the next step must begin a new summary.
}

// NewReceiptFinder returns a finder. The function use runs its argument on the goroutine that owns the history, and
// waits. busyUntil returns until when the replica expects further batches, for which searches must leave time.
func NewReceiptFinder(use func(func(History)) error, busyUntil func() time.Time) *ReceiptFinder {
	steps := cputime.NewScheduler(cputime.Limits{Share: searchShare, WantedUntil: busyUntil})
	return &ReceiptFinder{use: use, steps: steps}
}

// Forget makes later searches read the history again. Call it when batches that they may have read turn out to be
// false, or else their summary would go on ruling out the true ones.
func (f *ReceiptFinder) Forget() { f.stale.Store(true) }

// Find returns the last batch in the history that executed a request, or 0 if there is none.
func (f *ReceiptFinder) Find(ctx context.Context, caller, client string, number uint64) (uint64, error) {
	query := ReceiptQuery{Client: client, Number: number, In: archive.Span(1, archive.MaxBatch)}
	found, err := f.Search(ctx, caller, query)
	return found.Batch, err
}

// A ReceiptQuery says which request to look for, and in which batches.
type ReceiptQuery struct {
	Client string
	Number uint64
	In     archive.Ranges
	// Window is the cluster's client_window, or 0 if clients can be forgotten. It lets the client's other requests rule
	// out batches, including those that the history lacks.
	Window uint64
}

// A Finding is the result of a search.
type Finding struct {
	Batch   uint64 // Batch is the last batch that is known to have executed the request, or 0.
	Session uint64 // Session is the session under which it did so.
	// Missing holds the batches that could be neither read nor ruled out. If there are any, the request may be in them.
	Missing archive.Ranges
}

// Search is like Find, but can also establish that a request was not executed.
func (f *ReceiptFinder) Search(ctx context.Context, caller string, q ReceiptQuery) (Finding, error) {
	s := &search{ReceiptQuery: q, known: &f.summary}
	err := f.run(ctx, caller, s)
	if err != nil || s.Batch > 0 || len(s.Missing) == 0 || q.Window == 0 {
		return s.Finding, err
	}

	// The summary may have skipped the very requests that rule out the missing batches, so search again without it. That
	// is quick for a client that has such requests. For a quiet one it reads everything, and a later search could not
	// resume it, so the first finding stands if the time runs out.
	first := s.Finding
	s.known = &summary{}
	err = f.run(ctx, caller, s)
	if err != nil && ctx.Err() != nil {
		return first, nil
	}
	return s.Finding, err
}

// run takes steps, each in the caller's turn, until the search has no batches left to read.
func (f *ReceiptFinder) run(ctx context.Context, caller string, s *search) error {
	var held archive.Ranges
	err := f.use(func(h History) { held = h.Holdings()[archive.Batch] })
	if err != nil {
		return err
	}

	s.left = s.In.Intersect(held)
	s.Missing = s.In.Minus(held)
	if len(s.left) > 0 {
		s.oldest = held[0].First
		s.low = s.left[0].First
		s.high = s.left[len(s.left)-1].Last
	}

	for err == nil && len(s.left) > 0 {
		err = f.steps.Do(ctx, caller, func() (time.Duration, error) { return f.step(s) })
	}
	return err
}

// step reads a few batches, and returns how long that kept the replica busy. It cannot be cancelled, or else a caller
// could avoid paying for it.
func (f *ReceiptFinder) step(s *search) (took time.Duration, err error) {
	began := time.Now()
	if f.stale.Swap(false) {
		f.summary = summary{}
	}
	f.summary.trim(s.oldest)
	next, ok := s.next()
	took = time.Since(began)
	if !ok {
		return took, nil
	}

	// Only the reading holds up the goroutine that owns the history. The caller is charged for it, but not for the time
	// spent waiting for that goroutine.
	var records []*archive.Record
	err = f.use(func(h History) {
		began := time.Now()
		size := 0
		for r := range h.Records(next.First, next.Last, true) {
			records = append(records, r)
			size += sizeOf(r)
			if size >= stepBytes {
				next.Last = r.Header.N
				break
			}
		}
		took += time.Since(began)
	})
	if err != nil {
		return 0, err
	}

	// The whole range counts as missing until examine has parsed its batches. Otherwise a batch that is damaged, or has
	// just been trimmed, would pass for one that does not contain the request.
	began = time.Now()
	s.left = s.left.Minus(archive.Ranges{next})
	s.Missing = s.Missing.Union(archive.Ranges{next})
	for _, r := range records {
		s.examine(r, &f.summary)
	}

	// Batches that the client's window has just ruled out no longer matter, whether or not they can be read.
	s.left = s.left.Intersect(s.In)
	s.Missing = s.Missing.Intersect(s.In)

	return took + time.Since(began), nil
}

func sizeOf(r *archive.Record) int { return batchBytes + len(r.Body) + len(r.Results) + len(r.Events) }
