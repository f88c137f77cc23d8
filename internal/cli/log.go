package cli

import (
	"io"
	"log/slog"
	"time"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/logqueue"
)

// outputPatience bounds each wait of a long-running command for whoever reads its output.
const outputPatience = time.Second

// NewLog returns the logger of a long-running command, in the format "text" or "json". It never waits for w, so a
// reader that has stalled costs lines, and holds up nothing else. Call flush before the process ends.
func NewLog(w io.Writer, format string, level slog.Level) (_ *slog.Logger, flush func()) {
	options := &slog.HandlerOptions{Level: level}
	var h slog.Handler = slog.NewTextHandler(w, options)
	if format == "json" {
		h = slog.NewJSONHandler(escape.JSON(w), options)
	}

	log, queue := logqueue.New(slog.New(h))
	return log, func() { queue.Flush(outputPatience) }
}

// Briefly calls write, and returns after a moment even if its output is blocked.
func Briefly(write func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		write()
	}()

	select {
	case <-done:
	case <-time.After(outputPatience):
	}
}
