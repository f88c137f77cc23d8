package oneport

import (
	"log/slog"
	"net"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// linesPerInterval is the number of lines that a RefusalLog may write at once, and then in each interval.
const linesPerInterval = 10

// A RefusalLog writes the warnings that callers can provoke. It writes about each topic at most once in an interval,
// and about all of them at a bounded rate. Beyond that rate, the topics wait in turn, so that a noisy caller can delay
// the line about another, but cannot suppress it. A RefusalLog is safe for concurrent use.
type RefusalLog struct {
	to       *slog.Logger
	interval time.Duration
	turns    *rate.Limiter
	recent   sync.Map // recent holds the topics that are waiting, or were logged less than an interval ago.
}

// NewRefusalLog returns a RefusalLog that writes to the given logger.
func NewRefusalLog(to *slog.Logger, interval time.Duration) *RefusalLog {
	turns := rate.NewLimiter(rate.Every(interval/linesPerInterval), linesPerInterval)
	return &RefusalLog{to: to, interval: interval, turns: turns}
}

// Warn logs a line, unless its topic has had one recently. The log remembers the topic for that long, so callers must
// not be able to invent topics: a granted name will do, but an address will not.
func (l *RefusalLog) Warn(topic, message string, details ...any) {
	if _, isRecent := l.recent.LoadOrStore(topic, true); isRecent {
		return
	}

	write := func() {
		l.to.Warn(message, details...)
		time.AfterFunc(l.interval, func() { l.recent.Delete(topic) })
	}
	if delay := l.turns.Reserve().Delay(); delay > 0 {
		time.AfterFunc(delay, write)
		return
	}
	write()
}

// Closed logs that a limit has closed a connection. Its caller cannot be told why, so nobody else would know.
func (l *RefusalLog) Closed(from net.Addr, e *LimitError) {
	details := []any{"what", e.What, "limit", e.Most, "addr", from.String()}
	if e.Client != "" {
		details = append(details, "client", e.Client)
	}
	l.Warn(e.What+"\n"+e.Client,
		"a connection was closed because a limit was exceeded (docs/troubleshooting.md#connections-keep-closing)", details...)
}
