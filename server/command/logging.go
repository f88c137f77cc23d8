package command

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"strconv"
	"sync"

	"github.com/pbft-go/pbft/internal/cli"
)

// logs holds the loggers of a process. They are asynchronous, so a slow reader of the log does not block the caller.
type logs struct {
	process  *slog.Logger   // process logs messages that concern the whole process.
	replicas []*slog.Logger // replicas has a logger for each replica that runs, in order.
	files    []*logFile
	flushes  []func()
	out      io.Writer // out is the destination of process, for writing raw text.
}

// openLogs creates one logger per replica. They all write to stderr, or each writes to its own file.
func openLogs(stderr io.Writer, o *options, indices []int) (*logs, error) {
	levels := map[string]slog.Level{"debug": slog.LevelDebug, "info": slog.LevelInfo, "warn": slog.LevelWarn,
		"error": slog.LevelError}
	level, known := levels[o.logLevel]
	switch {
	case o.logLevel == "" && o.logToFile:
		level = slog.LevelDebug
	case o.logLevel != "" && !known:
		return nil, cli.Misused(fmt.Errorf("--log-level must be debug, info, warn or error, got %q", o.logLevel))
	case o.logFormat != "text" && o.logFormat != "json":
		return nil, cli.Misused(fmt.Errorf("--log-format must be text or json, got %q", o.logFormat))
	}

	l := &logs{out: stderr}
	l.process = l.to(stderr, o.logFormat, level)
	for _, i := range indices {
		base := l.process
		if o.logToFile {
			f := &logFile{name: "log_" + strconv.Itoa(i)}
			if err := f.reopen(); err != nil {
				return nil, fmt.Errorf("cannot open the log file of replica %d: %w", i, err)
			}
			l.files = append(l.files, f)
			base = l.to(f, o.logFormat, level)
		}
		l.replicas = append(l.replicas, base.With("replica", i))
	}

	if o.logToFile && len(indices) == 1 {
		// Standard error stays empty, as in the original program.
		l.process = l.replicas[0]
		l.out = l.files[0]
	}
	return l, nil
}

// to returns a logger that writes to w.
func (l *logs) to(w io.Writer, format string, level slog.Level) *slog.Logger {
	log, flush := cli.NewLog(w, format, level)
	l.flushes = append(l.flushes, flush)
	return log
}

// flush writes queued lines.
func (l *logs) flush() {
	for _, flush := range l.flushes {
		flush()
	}
}

// reopen reopens the log files after a rotation.
func (l *logs) reopen() {
	for _, f := range l.files {
		if err := f.reopen(); err != nil {
			l.process.Error("cannot reopen a log file; logging continues in the old one", "err", err)
		}
	}
	l.process.Info("log files reopened", "files", len(l.files))
}

// logFile is a log file that can be rotated. It stays open until the process ends.
type logFile struct {
	name string
	mu   sync.Mutex
	f    *os.File
}

// Write implements io.Writer.
func (l *logFile) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.f.Write(b)
}

// reopen opens the file by its name again, and creates it if it was rotated away.
func (l *logFile) reopen() error {
	f, err := os.OpenFile(l.name, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	l.mu.Lock()
	old := l.f
	l.f = f
	l.mu.Unlock()
	_ = old.Close() // Writes are unbuffered, so nothing is lost. On the first call, old is nil.
	return nil
}
