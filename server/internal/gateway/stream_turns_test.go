package gateway

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/pbft-go/pbft/internal/wire"
)

// offerResult passes an outbox a result for a read, as a backend would.
func offerResult(o *outbox, r *streamRead, size int) {
	r.t = &stream{out: o}
	r.send(wire.ReadAnswer{ID: r.query.ID, Result: make([]byte, size)}, nil)
}

// idle reports whether nothing remains to be sent.
func (o *outbox) idle() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.bytes == 0
}

// drain sends everything in an outbox, as for a client that reads. All results that have waited have the given size.
func drain(t *testing.T, o *outbox, size int) (answers []wire.ReadAnswer) {
	t.Helper()
	for !o.idle() {
		messages, err := o.take()
		if err != nil || len(messages) == 0 {
			t.Fatalf("the stream has ended or stalled with %d bytes: %v", o.bytes, err)
		}

		for _, m := range messages {
			for _, a := range parsed(t, m).Reads {
				a.Result = nil
				answers = append(answers, a)
			}
			o.release(m)
			for _, r := range o.dueReads() {
				offerResult(o, r, size)
			}
		}
	}
	return answers
}

func TestLargeResultsLeaveInOrderAndASmallOneOvertakesThem(t *testing.T) {
	const size, count = 1 << 20, 2 * outboxBytes >> 20
	o := newOutbox(new(atomic.Int64))
	for id := range uint64(count) {
		offerResult(o, &streamRead{query: wire.ReadQuery{ID: 1 + id}}, size)
	}
	offerResult(o, new(streamRead), smallResult)
	if o.bytes > longQueue {
		t.Errorf("%d bytes are queued, want at most %d", o.bytes, longQueue)
	}

	next := uint64(1)
	for i, a := range drain(t, o, size) {
		if a.ID == 0 && i <= shortQueue/size && !a.Order {
			continue
		}
		if a.ID != next || a.Order {
			t.Fatalf("answer %d is %+v, want the result of read %d", i, a, next)
		}
		next++
	}
	if next != count+1 {
		t.Errorf("%d reads were answered, want %d", next-1, count)
	}
}

func TestReadsThatCannotWaitAreRefusedAsBusy(t *testing.T) {
	const size = 64 << 10
	o := newOutbox(new(atomic.Int64))
	for range 2 * maxLineBytes / (size / 2) {
		offerResult(o, &streamRead{query: wire.ReadQuery{Op: make([]byte, size/2)}}, size)
	}
	if o.bytes > longQueue+maxLineBytes {
		t.Errorf("the stream holds %d bytes, want at most %d", o.bytes, longQueue+maxLineBytes)
	}

	answers := drain(t, o, size)
	busy := 0
	for _, a := range answers {
		if a.Order && a.Busy {
			busy++
		}
	}
	if len(answers) != 2*maxLineBytes/(size/2) || busy == 0 || busy > len(answers)/2 {
		t.Errorf("got %d answers, of which %d are busy; want one for each read, and fewer than half busy", len(answers), busy)
	}
}

func TestACrowdOfReadersClosesNoStream(t *testing.T) {
	const size = 1 << 20
	var all atomic.Int64
	crowd := make([]*outbox, 2*maxOutboxes/shortQueue)
	for i := range crowd {
		crowd[i] = newOutbox(&all)
		for range 3 {
			offerResult(crowd[i], new(streamRead), size)
		}
	}

	for i, o := range crowd {
		o.addRefusal(wire.Refusal{})
		if err := o.cause(); err != nil {
			t.Fatalf("stream %d was closed: %v", i, err)
		}
	}
	if a := drain(t, crowd[len(crowd)-1], size); len(a) != 3 || !a[0].Busy {
		t.Errorf("the last client got %+v, want three refusals as busy", a)
	}

	for _, o := range crowd {
		o.ended(errors.New("over"))
	}
	if n := all.Load(); n != 0 {
		t.Errorf("ended streams still hold %d bytes", n)
	}
}
