package logqueue

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

// pipe is a log destination whose reader can stall or go away.
type pipe struct {
	reading sync.Mutex
	text    strings.Builder
	gone    bool
}

func (p *pipe) Write(b []byte) (int, error) {
	p.reading.Lock()
	defer p.reading.Unlock()
	if p.gone {
		return 0, errors.New("broken pipe")
	}
	return p.text.Write(b)
}

func logTo(p *pipe) (*slog.Logger, *Queue) {
	return New(slog.New(slog.NewTextHandler(p, nil)))
}

func TestNobodyWaitsForALogThatNobodyReads(t *testing.T) {
	var p pipe
	log, q := logTo(&p)
	p.reading.Lock()
	const more = 100
	for i := range mostLines + 1 + more {
		log.Info("line", "i", i) // without the queue, this would block forever
	}
	dropped := q.Dropped()
	if dropped < more || dropped > more+1 { // the line that is being written may already have left the queue
		t.Errorf("%d of %d lines were dropped, want only those that do not fit in a queue of %d",
			dropped, mostLines+1+more, mostLines)
	}
	p.reading.Unlock()
	q.Flush(time.Minute)
	log.Info("read again")
	q.Flush(time.Minute)
	text := p.text.String()
	if !strings.Contains(text, "i=0\n") || !strings.Contains(text, "i=4095\n") || strings.Contains(text, "i=4097\n") {
		t.Error("the queue did not keep the oldest lines")
	}
	lines := strings.Split(strings.TrimSpace(text), "\n")
	if last := lines[len(lines)-2:]; !strings.Contains(last[0], "log lines were dropped") ||
		!strings.Contains(last[0], "lines=10") || !strings.Contains(last[1], "read again") {
		t.Errorf("the log ends with %q, want a count of the dropped lines and then the new line", last)
	}
}

func TestALogWithoutAReaderOnlyLosesLines(t *testing.T) {
	p := pipe{gone: true}
	log, q := logTo(&p)
	for range 3 {
		log.Info("nobody hears it")
		q.Flush(time.Minute)
	}
	if n := q.Dropped(); n != 3 {
		t.Errorf("Dropped() = %d, want 3", n)
	}
	p.gone = false
	log.Info("a reader")
	q.Flush(time.Minute)
	if s := p.text.String(); !strings.Contains(s, "lines=3") || !strings.Contains(s, "a reader") {
		t.Errorf("the log is %q, want a report of 3 dropped lines and the new line", s)
	}
}

func TestFlushGivesUpOnALogThatHangs(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		var p pipe
		log, q := logTo(&p)
		hang := make(chan struct{})
		log = slog.New(&handler{hanging{log.Handler(), hang}, q})
		log.Info("last words")
		began := time.Now()
		q.Flush(time.Second)
		if took := time.Since(began); took != time.Second {
			t.Errorf("Flush took %s, want 1s", took)
		}
		close(hang)
		q.Flush(time.Second)
	})
}

// hanging is a handler that blocks until its channel is closed.
type hanging struct {
	slog.Handler
	until chan struct{}
}

func (h hanging) Handle(_ context.Context, _ slog.Record) error {
	<-h.until
	return nil
}

func TestDerivedLoggersShareTheQueueAndKeepTheirAttributes(t *testing.T) {
	var p pipe
	log, q := logTo(&p)
	child, same := New(log.With("replica", 2).WithGroup("disk"))
	if same != q {
		t.Error("New created a second queue for a logger that already had one")
	}
	child.Info("full", "free", 0)
	q.Flush(time.Minute)
	if s := p.text.String(); !strings.Contains(s, "replica=2 disk.free=0") {
		t.Errorf("the line is %q, want it to contain replica=2 disk.free=0", s)
	}
}
