// Package receiptsearch finds the batch that executed a request, once the client table has forgotten it.
//
// The history has no index on disk. Instead, every search adds the batches that it reads to a summary in memory, which
// spares later searches from reading them. A replica that is never asked for an old receipt therefore pays nothing.
package receiptsearch

import (
	"context"
	"iter"
	"time"

	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/replica/cputime"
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

// A Finder searches a history. It is safe for concurrent use.
//
// Callers take turns, one step at a time, so a caller gets no more time by searching for many requests at once. The
// gateway's limits on the rate and the duration of calls bound the number of searches that wait.
type Finder struct {
	use     func(func(History)) error
	steps   *cputime.Scheduler
	summary summary // Only the current step may use summary.
}

// NewFinder returns a finder. The function use runs its argument on the goroutine that owns the history, and waits.
// busyUntil returns until when the replica expects further batches, for which searches must leave time.
func NewFinder(use func(func(History)) error, busyUntil func() time.Time) *Finder {
	return &Finder{use: use, steps: cputime.NewScheduler(cputime.Limits{Share: searchShare, WantedUntil: busyUntil})}
}

// Find returns the last batch in the history that executed a request, or 0 if there is none.
func (f *Finder) Find(ctx context.Context, caller, client string, number uint64) (uint64, error) {
	s := &search{client: client, number: number}
	if err := f.use(func(h History) { s.left = h.Holdings()[archive.Batch] }); err != nil || len(s.left) == 0 {
		return 0, err
	}
	s.oldest, s.low, s.high = s.left[0].First, s.left[0].First, s.left[len(s.left)-1].Last
	for len(s.left) > 0 {
		if err := f.steps.Do(ctx, caller, func() (time.Duration, error) { return f.step(s) }); err != nil {
			return 0, err
		}
	}
	return s.found, nil
}

// step reads a few batches, and returns how long that kept the replica busy. It cannot be cancelled, or else a caller
// could avoid paying for it.
func (f *Finder) step(s *search) (took time.Duration, err error) {
	began := time.Now()
	f.summary.trim(s.oldest)
	next, ok := s.next(&f.summary)
	took = time.Since(began)
	if !ok {
		return took, nil
	}
	var records []*archive.Record
	err = f.use(func(h History) {
		began, size := time.Now(), 0 // Waiting for the history costs nothing.
		for r := range h.Records(next.First, next.Last, true) {
			records, size = append(records, r), size+sizeOf(r)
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
	began = time.Now()
	s.left = s.left.Minus(archive.Ranges{next})
	for _, r := range records {
		s.examine(r, &f.summary)
	}
	return took + time.Since(began), nil
}

func sizeOf(r *archive.Record) int { return batchBytes + len(r.Body) + len(r.Results) + len(r.Events) }
