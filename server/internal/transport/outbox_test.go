package transport

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func numbers(entries []entry) (out []uint64) {
	for _, e := range entries {
		switch m := e.msg.(type) {
		case *message.Prepare:
			out = append(out, m.N)
		case *message.PrePrepare:
			out = append(out, m.View)
		}
	}
	return out
}

func TestOutboxKeepsOrderAcrossClasses(t *testing.T) {
	o := newOutbox(new(atomic.Uint64))
	for i := range uint64(1000) {
		if i%3 == 0 {
			o.put(&message.PrePrepare{View: i}, 5)
		} else {
			o.put(&message.Prepare{N: i}, 5)
		}
	}
	_, taken := o.take(nil)
	for i, n := range numbers(taken) {
		if n != uint64(i) {
			t.Fatalf("message %d is at position %d", n, i)
		}
	}
	if len(taken) != 1000 || o.queued() != 0 {
		t.Errorf("took %d messages and left %d bytes, want 1000 and 0", len(taken), o.queued())
	}
}

func TestFullClassDropsItsOldestMessages(t *testing.T) {
	var dropped atomic.Uint64
	o := newOutbox(&dropped)
	o.put(&message.PrePrepare{View: 99}, 10)
	const size = 1 << 20
	for i := range uint64(20) {
		o.put(&message.Prepare{N: i}, size)
	}
	if dropped.Load() != 12 || o.queued() != maxQueued[control]+10 {
		t.Errorf("dropped %d messages and kept %d bytes, want 12 dropped and a full queue", dropped.Load(), o.queued())
	}
	_, taken := o.take(nil)
	if got := numbers(taken); got[0] != 99 || got[1] != 12 {
		t.Errorf("the remaining messages are %v, want 99 and then 12 onwards", got)
	}
}

func TestFrameIsClosedAtItsSize(t *testing.T) {
	o := newOutbox(new(atomic.Uint64))
	for i := range uint64(5) {
		o.put(&message.PrePrepare{View: i}, maxFrame/2)
	}
	o.put(&message.PrePrepare{View: 5}, maxFrame+1) // alone in its frame
	o.put(&message.Prepare{N: 6}, 1)
	var buf []entry
	for _, want := range []int{2, 2, 1, 1, 1, 0} {
		_, buf = o.take(buf)
		if len(buf) != want {
			t.Fatalf("%d messages in a frame, want %d", len(buf), want)
		}
	}
}

func TestUrgentFieldsComeFirstAndAreBounded(t *testing.T) {
	o := newOutbox(new(atomic.Uint64))
	o.put(&message.Prepare{}, 5)
	for range maxUrgent {
		o.putUrgent([]byte("pong"))
	}
	urgent, taken := o.take(nil)
	if string(urgent) != strings.Repeat("pong", maxUrgent/4) || len(taken) != 1 {
		t.Errorf("took %d urgent bytes and %d messages, want maxUrgent bytes and 1 message", len(urgent), len(taken))
	}
	urgent, taken = o.take(nil)
	if len(urgent)+len(taken) > 0 {
		t.Errorf("%q and %d messages are left, want nothing", urgent, len(taken))
	}
}

func TestOutboxReusesItsMemory(t *testing.T) {
	o := newOutbox(new(atomic.Uint64))
	m := &message.Prepare{}
	var buf []entry
	o.put(m, 1) // Keep one message queued, so that the queue is never empty.
	n := testing.AllocsPerRun(10_000, func() {
		o.put(m, maxFrame)
		_, buf = o.take(buf)
	})
	if n != 0 || cap(o.queues[control].entries) > 16 {
		t.Errorf("got %v allocations and a capacity of %d, want 0 and at most 16", n, cap(o.queues[control].entries))
	}
}

func TestLogLinesAreLimited(t *testing.T) {
	var l limiter
	now := time.Unix(1_700_000_000, 0)
	allowed := func(times int) (lines, hidden int) {
		for range times {
			if h, ok := l.allow(now); ok {
				lines, hidden = lines+1, hidden+h
			}
		}
		return lines, hidden
	}
	if lines, _ := allowed(100); lines != logBurst {
		t.Errorf("%d lines were allowed at once, want logBurst", lines)
	}
	now = now.Add(logEvery)
	if lines, hidden := allowed(100); lines != 1 || hidden != 100-logBurst {
		t.Errorf("after a pause, %d lines were allowed and %d suppressed; want 1 and 100-logBurst", lines, hidden)
	}
	now = now.Add(time.Hour)
	if lines, _ := allowed(100); lines != logBurst {
		t.Errorf("%d lines were allowed after an hour, want logBurst", lines)
	}
}

func TestALinkThatDoesNotAnswerAPingIsDetected(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		l := newLink(&peer{}, "", nil, nil)
		l.ponged(1) // an unsolicited pong
		if l.answersPing() {
			t.Error("answersPing returned true, although the ping was never answered")
		}
		go l.close(errStopping)
		if l.answersPing() {
			t.Error("a closed link answered")
		}
	})
}
