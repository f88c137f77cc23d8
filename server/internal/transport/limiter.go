package transport

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/pbft-go/pbft/internal/base/wait"
)

const (
	logBurst = 5               // number of lines of one kind that may be logged in a burst
	logEvery = 5 * time.Second // interval between lines once the burst is used up
)

// limiter is a token bucket for one kind of log line. The zero value is ready to use.
type limiter struct {
	mu         sync.Mutex
	bucket     *rate.Limiter
	suppressed int // suppressed is the number of lines suppressed since the last one that was logged.
}

// allow reports whether a line may be logged, and how many were suppressed before it.
func (l *limiter) allow(now time.Time) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.bucket == nil {
		l.bucket = rate.NewLimiter(rate.Every(logEvery), logBurst)
	}
	if !l.bucket.AllowN(now, 1) {
		l.suppressed++
		return 0, false
	}

	suppressed = l.suppressed
	l.suppressed = 0
	return suppressed, true
}

// A topic limits the log lines about one subject. Warnings have their own limit, so that harmless lines cannot crowd
// them out. The zero value is ready to use.
type topic struct {
	notes, warnings limiter

	mu    sync.Mutex
	grace wait.Grace

	unresolved atomic.Bool // unresolved is set if the last line that was logged did not come from resolve.
}

// say logs a line unless there have been too many.
func (t *topic) say(log *slog.Logger, level slog.Level, msg string, args ...any) {
	l := &t.notes
	if level >= slog.LevelWarn {
		l = &t.warnings
	}

	suppressed, ok := l.allow(time.Now())
	if !ok {
		return
	}

	if suppressed > 0 {
		args = append(args, "left_out", suppressed)
	}
	t.unresolved.Store(true)
	log.Log(context.Background(), level, msg, args...)
}

// resolve logs that all is well. However many lines there have been, it never leaves a problem as the last word.
func (t *topic) resolve(log *slog.Logger, msg string, args ...any) {
	if t.unresolved.Load() {
		log.Info(msg, args...)
	} else {
		t.say(log, slog.LevelInfo, msg, args...)
	}
	t.unresolved.Store(false)
}

// warnIfLasting logs a problem that correct replicas cause too, because they do not all learn of a change at the same
// moment. The line becomes a warning if such problems keep occurring.
func (t *topic) warnIfLasting(log *slog.Logger, msg string, args ...any) {
	t.mu.Lock()
	lasted, graceOver := t.grace.Note(time.Now())
	t.mu.Unlock()

	if graceOver {
		t.say(log, slog.LevelWarn, msg, append(args, "lasted", lasted)...)
	} else {
		t.say(log, slog.LevelInfo, msg, args...)
	}
}
