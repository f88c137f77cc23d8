// Package locate finds the batch that executed a request, once the client table has forgotten it.
//
// The history has no index on disk. Instead, every search adds the batches that it reads to a summary in memory, which
// spares later searches from reading them. A replica that is never asked for an old receipt therefore pays nothing.
package locate

import (
	"context"
	"iter"
	"sync"
	"time"

	"github.com/pbft-go/pbft/internal/archive"
	"github.com/pbft-go/pbft/internal/wait"
)

const (
	// A step ends once it has read stepBytes. Each batch counts as batchBytes more than its size.
	stepBytes  = 512 << 10
	batchBytes = 2 << 10

	// While batches are being executed, a step is followed by a pause that is restFactor times as long.
	restFactor = 9
)

// A History holds executed batches. It is implemented by execution.Engine.
type History interface {
	LastExecuted() uint64
	Holdings() archive.Holdings
	Records(first, last uint64, bodies bool) iter.Seq[*archive.Record]
}

// A Finder searches a history. It is safe for concurrent use.
//
// Each caller has one search running at a time, and the running searches take one step each in turn. However much a
// caller asks for, it therefore delays each step of another caller by only one step. The gateway's limits on the rate
// and the duration of calls bound the number of searches that wait.
type Finder struct {
	use func(func(History)) error

	mu      sync.Mutex
	callers map[string]*caller

	turn     lock // turn guards the fields below.
	summary  summary
	executed uint64 // executed is the last batch that had been executed at the previous step.
}

type caller struct {
	turn     lock
	searches int
}

// A lock is a mutex that serves waiters in order, and lets them give up.
type lock chan struct{}

func (l lock) release() { <-l }

func (l lock) acquire(ctx context.Context) error { return wait.Send(ctx, l, struct{}{}) }

// NewFinder returns a finder. The function use runs its argument on the goroutine that owns the history, and waits.
func NewFinder(use func(func(History)) error) *Finder {
	return &Finder{use: use, callers: map[string]*caller{}, turn: make(lock, 1)}
}

type callerKey struct{}

// WithCaller returns a context whose searches take turns under the given name. The name travels in the context because
// the methods of gateway.Backend cannot gain parameters.
func WithCaller(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, callerKey{}, name)
}

// count adds delta to the number of a caller's searches, and returns the lock that they share.
func (f *Finder) count(name string, delta int) lock {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := f.callers[name]
	if c == nil {
		c = &caller{turn: make(lock, 1)}
		f.callers[name] = c
	}
	c.searches += delta
	if c.searches == 0 {
		delete(f.callers, name)
	}
	return c.turn
}

// Find returns the last batch in the history that executed a request, or 0 if there is none.
func (f *Finder) Find(ctx context.Context, client string, number uint64) (uint64, error) {
	name, _ := ctx.Value(callerKey{}).(string)
	own := f.count(name, 1)
	defer f.count(name, -1)
	if err := own.acquire(ctx); err != nil {
		return 0, err
	}
	defer own.release()

	s := &search{client: client, number: number}
	if err := f.use(func(h History) { s.left = h.Holdings()[archive.Batch] }); err != nil || len(s.left) == 0 {
		return 0, err
	}
	s.oldest, s.low, s.high = s.left[0].First, s.left[0].First, s.left[len(s.left)-1].Last
	for len(s.left) > 0 {
		if err := f.turn.acquire(ctx); err != nil {
			return 0, err
		}
		rest, err := f.step(s)
		time.AfterFunc(rest, f.turn.release)
		if err != nil {
			return 0, err
		}
	}
	return s.found, nil
}

// step reads a few batches, and returns how long to pause afterwards. It cannot be cancelled, or else a caller could
// avoid the pause.
func (f *Finder) step(s *search) (rest time.Duration, err error) {
	f.summary.trim(s.oldest)
	next, ok := s.next(&f.summary)
	if !ok {
		return 0, nil
	}
	var records []*archive.Record
	var executed uint64
	var took time.Duration
	err = f.use(func(h History) {
		began, size := time.Now(), 0
		for r := range h.Records(next.First, next.Last, true) {
			records, size = append(records, r), size+sizeOf(r)
			if size >= stepBytes {
				next.Last = r.Header.N
				break
			}
		}
		executed, took = h.LastExecuted(), time.Since(began)
	})
	if err != nil {
		return 0, err
	}
	began := time.Now()
	s.left = s.left.Minus(archive.Ranges{next})
	for _, r := range records {
		s.examine(r, &f.summary)
	}
	if executed != f.executed {
		f.executed, rest = executed, restFactor*(took+time.Since(began))
	}
	return rest, nil
}

func sizeOf(r *archive.Record) int { return batchBytes + len(r.Body) + len(r.Results) + len(r.Events) }
