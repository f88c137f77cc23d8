package transport

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	logBurst = 5               // number of lines of one kind that may be logged in a burst
	logEvery = 5 * time.Second // interval between lines once the burst is used up
)

// limiter is a token bucket for one kind of log line. The zero value is ready to use.
type limiter struct {
	mu     sync.Mutex
	bucket *rate.Limiter
	hidden int // hidden is the number of lines suppressed since the last one that was logged.
}

// allow reports whether a line may be logged, and how many were suppressed before it.
func (l *limiter) allow(now time.Time) (hidden int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bucket == nil {
		l.bucket = rate.NewLimiter(rate.Every(logEvery), logBurst)
	}
	if !l.bucket.AllowN(now, 1) {
		l.hidden++
		return 0, false
	}
	hidden, l.hidden = l.hidden, 0
	return hidden, true
}

// say logs a line unless the bucket is empty.
func (l *limiter) say(log *slog.Logger, level slog.Level, msg string, args ...any) {
	hidden, ok := l.allow(time.Now())
	if !ok {
		return
	}
	if hidden > 0 {
		args = append(args, "left_out", hidden)
	}
	log.Log(context.Background(), level, msg, args...)
}
