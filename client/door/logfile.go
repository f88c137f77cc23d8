package door

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"
)

const (
	// maxUnwritten bounds the lines that are waiting for the file, in bytes. Further ones are lost.
	maxUnwritten = 4 << 20
	// writePause is the least time between two writes, so that a busy proxy writes many lines at once.
	writePause = 10 * time.Millisecond
	// rotationTime is how long logrotate gets to create the next file, which it refuses to do if one exists.
	rotationTime = 100 * time.Millisecond
	// closeTime bounds the wait for the last lines.
	closeTime = 2 * time.Second

	standardOutput = "-"
)

// An AccessLog appends lines to a file, and follows its name if it is rotated. A call never waits for the file, and
// never fails because of it: a line that cannot be written is counted as lost. An AccessLog is safe for concurrent use.
type AccessLog struct {
	path    string
	log     *slog.Logger
	warning rate.Sometimes
	lost    prometheus.Counter

	mu        sync.Mutex
	unwritten []byte
	writer    chan struct{} // writer is nil unless a goroutine is writing, and is closed when that one ends.

	// Only that goroutine uses these fields.
	file *os.File // file is nil if it could not be opened again.
	torn bool     // torn is set if the file ends within a line.

	lent sync.Map // lent holds the calls that have a handoff, by that handoff.
}

// NewLostLines returns the metric of an access log.
func NewLostLines() prometheus.Counter {
	return prometheus.NewCounter(prometheus.CounterOpts{
		Name: "pbft_proxy_access_log_lost_lines_total", Help: "Number of lines that could not be written to the access log.",
	})
}

// OpenAccessLog opens or creates the file at path, or uses standard output if that is "-". Later failures are reported
// to log.
func OpenAccessLog(path string, log *slog.Logger) (*AccessLog, error) {
	l := &AccessLog{path: path, log: log, lost: NewLostLines()}
	l.warning.Interval = WarnInterval
	if err := l.open(); err != nil {
		return nil, err
	}
	return l, nil
}

func (l *AccessLog) open() (err error) {
	if l.path == standardOutput {
		l.file = os.Stdout
		return nil
	}
	l.file, err = os.OpenFile(l.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o640)
	l.torn = endsWithinLine(l.path)
	return err
}

// endsWithinLine reports whether a crash or a full disk has cut a file's last line short.
func endsWithinLine(path string) bool {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		return false
	}
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer func() { _ = file.Close() }() // Nothing was written.

	last := make([]byte, 1)
	_, err = file.ReadAt(last, info.Size()-1)
	return err == nil && last[0] != '\n'
}

// add queues a line, which must end with a newline.
func (l *AccessLog) add(line []byte) {
	l.mu.Lock()
	fits := len(l.unwritten)+len(line) <= maxUnwritten
	if fits {
		l.unwritten = append(l.unwritten, line...)
	}
	if l.writer == nil {
		l.writer = make(chan struct{})
		go l.writeAll()
	}
	l.mu.Unlock()

	if !fits {
		l.lose(1, fmt.Errorf("more than %d bytes are waiting for the file", maxUnwritten))
	}
}

// writeAll writes lines until none are left.
func (l *AccessLog) writeAll() {
	var lines []byte
	for {
		l.mu.Lock()
		lines, l.unwritten = l.unwritten, lines[:0]
		if len(lines) == 0 {
			close(l.writer)
			l.writer = nil
			l.mu.Unlock()
			return
		}
		l.mu.Unlock()

		if n, err := l.write(lines); err != nil {
			l.lose(bytes.Count(lines[n:], []byte("\n")), err)
		}
		time.Sleep(writePause)
	}
}

// write appends lines to the file that now has the log's name, and returns the number of bytes that it has written.
func (l *AccessLog) write(lines []byte) (int, error) {
	if err := l.follow(); err != nil {
		return 0, err
	}

	// A full disk must spoil no more than the line that it has cut short.
	if l.torn {
		if _, err := l.file.WriteString("\n"); err != nil {
			return 0, err
		}
	}
	n, err := l.file.Write(lines)
	l.torn = n > 0 && lines[n-1] != '\n'
	return n, err
}

// follow opens the file again if its name has passed to another, or to none.
func (l *AccessLog) follow() error {
	if l.file == nil || l.path == standardOutput {
		return l.open()
	}

	named, err := os.Stat(l.path)
	if own, _ := l.file.Stat(); err == nil && os.SameFile(named, own) {
		l.torn = l.torn && named.Size() > 0
		return nil
	}

	if err != nil {
		time.Sleep(rotationTime)
	}
	_ = l.file.Close() // Every write has reported its own error.
	return l.open()
}

func (l *AccessLog) lose(lines int, why error) {
	l.lost.Add(float64(lines))
	l.warning.Do(func() { l.log.Warn("calls are served, but not written to the access log", "file", l.path, "err", why) })
}

// Close writes the remaining lines, unless that takes too long, and closes the file. The log may be nil.
func (l *AccessLog) Close() {
	if l == nil {
		return
	}

	// The lock also keeps a late line from starting another writer.
	deadline := time.After(closeTime)
	l.mu.Lock()
	for l.writer != nil {
		writer := l.writer
		l.mu.Unlock()
		select {
		case <-writer:
		case <-deadline:
			l.log.Warn("the last lines have not been written to the access log", "file", l.path)
			return
		}
		l.mu.Lock()
	}
	defer l.mu.Unlock()

	if l.path != standardOutput {
		_ = l.file.Close() // Every write has reported its own error.
	}
	l.file = nil
}
