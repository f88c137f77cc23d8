package bench

import (
	"errors"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/pbft-go/pbft/client/pbftclient"
)

const (
	// shards is the number of histograms that the clients share; each takes 200 KB.
	shards = 8
	// maxLatency is the largest latency that the histograms can record, in microseconds.
	maxLatency = int64(10 * time.Minute / time.Microsecond)
	// maxErrorTexts is the maximum number of distinct error messages that a shard counts separately.
	maxErrorTexts = 16
)

// figures holds the measurements of a load. They cover every request that was in flight at any time during the
// measurement. Leaving out those that outlast it would hide the very longest waits.
type figures struct {
	latency    *hdrhistogram.Histogram // the waits of the requests that have not failed, in microseconds
	errors     map[string]uint64       // number of failed requests, by error message
	answered   uint64                  // number of requests that were answered during the measurement
	outlasting uint64                  // number of requests that were still waiting at its end
	unanswered uint64                  // number of those that were still waiting when the load was closed
}

func newFigures() figures {
	return figures{latency: hdrhistogram.New(1, maxLatency, 3), errors: map[string]uint64{}}
}

// shard holds the measurements of a subset of the clients, so that they do not all contend for one lock.
type shard struct {
	mu sync.Mutex
	figures
	end time.Time // end is when the measurement ended, or zero until then.
}

// eachShard calls f for one shard after another, with the shard's mutex held.
func (l *load) eachShard(f func(*shard)) {
	for i := range l.shards {
		s := &l.shards[i]
		s.mu.Lock()
		f(s)
		s.mu.Unlock()
	}
}

// reset discards the measurements taken so far.
func (l *load) reset() {
	l.eachShard(func(s *shard) { s.figures = newFigures() })
}

// endMeasurement leaves out the requests that begin from now on. Earlier ones are still recorded when they end.
func (l *load) endMeasurement() {
	now := time.Now()
	l.eachShard(func(s *shard) { s.end = now })
}

// figures returns the measurements since the last reset.
func (l *load) figures() figures {
	sum := newFigures()
	l.eachShard(func(s *shard) {
		sum.latency.Merge(s.latency)
		sum.answered += s.answered
		sum.outlasting += s.outlasting
		sum.unanswered += s.unanswered
		for text, n := range s.errors {
			sum.errors[text] += n
		}
	})
	return sum
}

// record records the outcome of a request that began at from, and has just ended.
func (s *shard) record(from time.Time, err error) {
	waited := time.Since(from)

	s.mu.Lock()
	defer s.mu.Unlock()

	isOver := !s.end.IsZero()
	if isOver && from.After(s.end) {
		return
	}
	if isOver {
		s.outlasting++
	}

	switch {
	case errors.Is(err, pbftclient.ErrClosed):
		// The benchmark itself has cut this request short, so it would have taken at least this long.
		s.unanswered++
	case err != nil:
		s.countError(err)
		return
	case !isOver:
		s.answered++
	}
	_ = s.latency.RecordValue(min(max(waited.Microseconds(), 1), maxLatency)) // The value is within range.
}

func (f *figures) countError(err error) {
	text := err.Error()
	if f.errors[text] == 0 && len(f.errors) >= maxErrorTexts {
		text = "other errors"
	}
	f.errors[text]++
}
