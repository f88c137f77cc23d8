// Package logqueue makes logging asynchronous. A write to a log can block, for example on a pipe that nobody reads, a
// stopped terminal or a hung disk, and a replica's event loop must not be held up by that.
package logqueue

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/pbft-go/pbft/internal/base/escape"
)

// mostLines is the maximum number of queued lines. Once it is reached, new lines are dropped and counted until
// half of the queue has been written. Keeping the oldest lines preserves whatever led up to the problem.
const mostLines = 4096

// Queue writes log lines in the order in which they arrived, on a goroutine that runs only while there are
// lines to write. It is safe for concurrent use; mu guards all other fields.
type Queue struct {
	mu      sync.Mutex
	waiting []line
	// full is set while new lines are being dropped.
	full bool
	// written is closed once every queued line has been written. It is nil while the goroutine is not running.
	written chan struct{}
	// lost is the number of dropped lines that the log has yet to report.
	lost uint64
	// dropped is the total number of dropped lines.
	dropped uint64
}

// line is a record on its way to its handler.
type line struct {
	to     slog.Handler
	record slog.Record
	lost   uint64 // number of lines that were dropped just before this one
}

// New returns a logger that writes to the same destination as l but never blocks, along with its queue. If l is
// already such a logger, New returns l and its existing queue.
func New(l *slog.Logger) (*slog.Logger, *Queue) {
	if h, ok := l.Handler().(*handler); ok {
		return l, h.queue
	}
	q := &Queue{}
	return slog.New(&handler{Handler: l.Handler(), queue: q}), q
}

// Dropped returns the number of lines that were never written, because the queue was full or the write failed.
func (q *Queue) Dropped() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped
}

// Flush waits until all queued lines have been written, but no longer than most.
func (q *Queue) Flush(most time.Duration) {
	q.mu.Lock()
	written := q.written
	q.mu.Unlock()
	if written == nil {
		return
	}
	select {
	case <-written:
	case <-time.After(most):
	}
}

func (q *Queue) put(to slog.Handler, r slog.Record) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.full = len(q.waiting) >= mostLines || (q.full && len(q.waiting) > mostLines/2)
	if q.full {
		q.lost++
		q.dropped++
		return
	}
	q.waiting = append(q.waiting, line{to: to, record: r, lost: q.lost})
	q.lost = 0
	if q.written == nil {
		q.written = make(chan struct{})
		go q.write()
	}
}

// write writes queued lines until there are none left.
func (q *Queue) write() {
	for {
		q.mu.Lock()
		if len(q.waiting) == 0 {
			q.waiting = nil
			close(q.written)
			q.written = nil
			q.mu.Unlock()
			return
		}
		l := q.waiting[0]
		q.waiting[0] = line{}
		q.waiting = q.waiting[1:]
		q.mu.Unlock()
		q.writeLine(&l)
	}
}

func (q *Queue) writeLine(l *line) {
	ctx := context.Background()
	if l.lost > 0 {
		note := slog.NewRecord(time.Now(), slog.LevelWarn,
			"log lines were dropped, because the log was not being read or could not be written", 0)
		note.AddAttrs(slog.Uint64("lines", l.lost))
		if l.to.Handle(ctx, note) != nil {
			q.mu.Lock()
			q.lost += l.lost // report them with a later line
			q.mu.Unlock()
		}
	}
	if l.to.Handle(ctx, escape.RedactRecord(l.record)) != nil {
		q.mu.Lock()
		q.lost++
		q.dropped++
		q.mu.Unlock()
	}
}

// handler is a slog.Handler that passes records to a queue.
type handler struct {
	slog.Handler
	queue *Queue
}

func (h *handler) Handle(_ context.Context, r slog.Record) error {
	h.queue.put(h.Handler, r.Clone())
	return nil
}

func (h *handler) WithAttrs(a []slog.Attr) slog.Handler {
	return &handler{Handler: h.Handler.WithAttrs(a), queue: h.queue}
}

func (h *handler) WithGroup(name string) slog.Handler {
	return &handler{Handler: h.Handler.WithGroup(name), queue: h.queue}
}
