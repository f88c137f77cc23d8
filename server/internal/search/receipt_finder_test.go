package search

import (
	"bytes"
	"context"
	"iter"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// A lab is a history that makes up its batches, and counts how many of them are read.
type lab struct {
	*ReceiptFinder
	t     *testing.T
	held  archive.Ranges
	group func(n uint64) request.Group
	delay time.Duration // delay is the time that each step takes.

	damaged      uint64 // damaged is a batch that is held, but cannot be read.
	busyUntil    time.Time
	reads, steps uint64
}

func newLab(t *testing.T, batches uint64, group func(n uint64) request.Group) *lab {
	l := &lab{t: t, held: archive.Span(1, batches), group: group}
	use := func(f func(History)) error { f(l); return nil }
	l.ReceiptFinder = NewReceiptFinder(use, func() time.Time { return l.busyUntil })
	return l
}

func (l *lab) Holdings() archive.Holdings { return archive.Holdings{archive.Batch: l.held} }

func (l *lab) Records(first, last uint64, _ bool) iter.Seq[*archive.Record] {
	l.steps++
	time.Sleep(l.delay)
	return func(yield func(*archive.Record) bool) {
		for n := first; n <= last; n++ {
			g := l.group(n)
			v, err := request.ParseGroup(g.Append(nil))
			if err != nil {
				l.t.Error(err)
			}
			b := message.NewBatch(crypto.ClusterID{}, message.Header{N: n}, []request.GroupView{v})
			outcomes := bytes.Repeat([]byte{archive.Outcome(request.StatusOK, g.Session == 1)}, v.Count)
			l.reads++
			if n != l.damaged && !yield(&archive.Record{Header: b.Header, Body: b.Body, Outcomes: outcomes}) {
				return
			}
		}
	}
}

// signed returns a group of count requests. A lab executes only the groups of session 1.
func signed(client string, first, count uint64) request.Group {
	g := request.Group{Client: client, Session: 1, Signature: make([]byte, request.GroupSignatureSize)}
	for i := range count {
		g.Requests = append(g.Requests, request.Request{Number: first + i, Kind: request.KindOperation, Op: []byte("x")})
	}
	return g
}

func evenNumbers(n uint64) request.Group { return signed("alice", 2*n, 1) }

func (l *lab) want(client string, number, batch, mostReads uint64) {
	l.t.Helper()
	l.reads = 0
	if n, err := l.Find(l.t.Context(), "", client, number); n != batch || err != nil || l.reads > mostReads {
		l.t.Errorf("request %d of %s: got batch %d after %d reads (%v), want batch %d after at most %d",
			number, client, n, l.reads, err, batch, mostReads)
	}
}

func TestTheFirstSearchForABusyClientBisects(t *testing.T) {
	for _, n := range []uint64{1, 123_456_789, 1 << 30} {
		newLab(t, 1<<30, evenNumbers).want("alice", 2*n, n, 8000)
	}
}

func TestTheHistoryIsReadOnlyOnce(t *testing.T) {
	for _, count := range []uint64{1, 50} {
		l := newLab(t, 5000, func(n uint64) request.Group { return signed("alice", n*7919%5003*1000, count) })
		l.want("nobody", 1, 0, 5000)
		if l.steps < 5000*batchBytes/stepBytes {
			t.Errorf("reading the history took only %d steps", l.steps)
		}
		for n := uint64(1); n <= 5000; n += 499 {
			l.want("alice", n*7919%5003*1000+count-1, n, 1000)
			l.want("alice", n*1000+500, 0, 500)
		}
	}
}

func TestASearchFindsARequestThatOnlyTheReplacementOfAFalseBatchHas(t *testing.T) {
	l := newLab(t, 100, func(n uint64) request.Group { return signed("mallory", n, 1) })
	l.want("alice", 100, 0, 100)

	l.Forget()
	l.group = evenNumbers
	l.want("alice", 100, 50, 100)
}

func TestASearchSeesFilledGapsAndNoTrimmedBatches(t *testing.T) {
	l := newLab(t, 100, evenNumbers)
	l.held = l.held.Minus(archive.Span(40, 60))
	l.want("alice", 100, 0, 79)
	l.summary.mergeLightest() // One span now reaches across the gap.
	l.held = archive.Span(1, 110)
	l.want("alice", 100, 50, 31)
	l.want("alice", 100, 50, 110)
	l.want("alice", 220, 110, 110)
	l.held = archive.Span(200, 200)
	l.want("alice", 100, 0, 1)
	if len(l.summary.spans) != 1 {
		t.Errorf("%d spans describe one batch", len(l.summary.spans))
	}
}

func TestTheLastExecutionOfAReusedNumberIsFound(t *testing.T) {
	l := newLab(t, 2000, func(n uint64) request.Group {
		g := signed("alice", n%300, 1)
		g.Signature, g.Session = nil, 1+n/1800
		return g
	})
	l.want("alice", 7, 1507, 2000)
	l.want("alice", 7, 1507, 2000)
}

func TestAFullSummaryStopsGrowingAndForgetsNothing(t *testing.T) {
	var s summary
	for n := uint64(1); n < maxSpans+200; n++ {
		s.add(n, fullWeight, []key{keyOf([]byte("alice"), n, false)})
	}
	if size := len(s.spans) * filterBits / 8; size > 32<<20 {
		t.Errorf("the filters take %d bytes, want at most 32 MiB", size)
	}
	for n := uint64(1); n < maxSpans+200; n += 77 {
		if got := s.matches("alice", n); !got.Contains(n) || got.Count() > 2 {
			t.Errorf("request %d matches the batches %v", n, got)
		}
	}
}

func TestEndlessSearchesLeaveTimeForOrderingAndForOtherCallers(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		l := newLab(t, 1<<30, evenNumbers)
		l.delay, l.busyUntil = time.Millisecond, time.Now().Add(time.Hour)
		ctx, cancel := context.WithTimeout(t.Context(), 195*l.delay)
		defer cancel()
		var greedy sync.WaitGroup
		for i := range uint64(50) {
			greedy.Go(func() { _, _ = l.Find(ctx, "greedy", "nobody", i) })
		}
		synctest.Wait()
		began := time.Now()
		if n, err := l.Find(t.Context(), "modest", "alice", 1<<30); n != 1<<29 || time.Since(began) > 20*l.delay {
			t.Errorf("got batch %d after %v (%v), want an answer within two turns", n, time.Since(began), err)
		}
		greedy.Wait()
		if l.steps > 20 {
			t.Errorf("there were %d steps, want at most 20", l.steps)
		}
	})
}

func TestASearchDoesNotRestAtAnIdleReplica(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		l, began := newLab(t, 2000, evenNumbers), time.Now()
		l.delay = time.Millisecond
		l.want("nobody", 1, 0, 2000)
		if took := time.Since(began); l.steps < 2 || took != time.Duration(l.steps)*l.delay {
			t.Errorf("%d steps of %v took %v", l.steps, l.delay, took)
		}
	})
}

func TestASearchReportsTheBatchesThatItCouldNotRead(t *testing.T) {
	l := newLab(t, 100, evenNumbers)
	l.held, l.damaged = l.held.Minus(archive.Span(10, 39)), 70
	want := archive.Ranges{{First: 30, Last: 39}, {First: 70, Last: 70}, {First: 101, Last: 105}}
	for range 2 { // The second search relies on the summary.
		found, err := l.Search(t.Context(), "", ReceiptQuery{Client: "alice", Number: 140, In: archive.Span(30, 105)})
		if err != nil || found.Batch != 0 || !slices.Equal(found.Missing, want) {
			t.Errorf("got %+v (%v), want nothing found and %v missing", found, err, want)
		}
	}
}

func TestTheWindowRulesOutBatchesThatTheHistoryLacks(t *testing.T) {
	l := newLab(t, 1<<30, evenNumbers)
	l.held = l.held.Minus(archive.Span(1, 99)) // The oldest number in the history is 200.
	for number, certain := range map[uint64]bool{263: false, 265: true, 267: true, 1<<29 + 1: true} {
		q := ReceiptQuery{Client: "alice", Number: number, In: archive.Span(1, 1<<30), Window: 65}
		found, err := l.Search(t.Context(), "", q)
		if err != nil || found.Batch != 0 || (len(found.Missing) == 0) != certain {
			t.Errorf("number %d: got %+v (%v), want certainty to be %v", number, found, err, certain)
		}
	}
}

func TestAQuietClientLearnsThatALongHistoryIsIncomplete(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		l := newLab(t, 5000, evenNumbers)
		l.held = archive.Span(100, 5000)
		l.want("bob", 1, 0, 5000)

		l.delay = time.Second
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		found, err := l.Search(ctx, "", ReceiptQuery{Client: "bob", Number: 1, In: archive.Span(1, 5000), Window: 64})
		if err != nil || !slices.Equal(found.Missing, archive.Span(1, 99)) {
			t.Errorf("got %+v (%v), want the first 99 batches missing", found, err)
		}
	})
}
