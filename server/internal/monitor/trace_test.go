package monitor

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// A host plays the event loop of replica 1 of 4, whose primary is replica 0.
type host struct {
	*Tracer
	pause time.Duration // pause is the time between two iterations.

	// These are reused, so that the benchmark measures only the recorder.
	in       consensus.Input
	executed consensus.Executed
	batch    message.Batch
	proposal message.PrePrepare
	prepare  message.Prepare
	commit   message.Commit
	records  [1]consensus.Record
}

func newHost(t testing.TB, pause time.Duration) *host {
	g, err := request.ParseGroup((&request.Group{
		Client: "alice", Session: 1, Requests: []request.Request{{Number: 7, Kind: request.KindOperation}},
	}).Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	h := &host{Tracer: NewTracer(), pause: pause}
	h.batch.Header.Count, h.batch.Groups = 1, []request.GroupView{g}
	return h
}

// iterate runs an iteration of the event loop that takes one input.
func (h *host) iterate(kind consensus.InputKind, from int, m message.Message) {
	if h.pause > 0 {
		time.Sleep(h.pause)
	}
	h.in.Kind, h.in.From, h.in.Msg, h.in.Executed = kind, message.ReplicaID(from), m, &h.executed
	h.Stepped(&h.in, nil)
	h.in.Kind = consensus.InFlush
	h.Stepped(&h.in, nil)
}

func (h *host) receive(from int, m message.Message) { h.iterate(consensus.InMessage, from, m) }

func (h *host) persist(kind consensus.RecordKind, view, n uint64) {
	rec := &h.records[0]
	rec.Kind, rec.View, rec.N, rec.Batch = kind, view, n, &h.batch
	h.Persisted(h.records[:])
}

// accept takes batch n as far as this replica's Prepare.
func (h *host) accept(view, n uint64) {
	h.batch.Header.N, h.proposal.View, h.proposal.Batch = n, view, &h.batch
	h.prepare.View, h.prepare.N, h.commit.View, h.commit.N = view, n, view, n
	h.receive(0, &h.proposal)
	h.persist(consensus.RecAccept, view, n)
	h.iterate(consensus.InDurable, 0, nil)
	h.Sent(consensus.Everyone, &h.prepare)
}

// order takes batch n through the normal case, with every input in an iteration of its own.
func (h *host) order(view, n uint64) {
	h.accept(view, n)
	h.receive(0, &h.prepare)
	h.receive(2, &h.prepare)
	h.persist(consensus.RecPrepared, view, n)
	h.receive(3, &h.prepare)
	h.iterate(consensus.InDurable, 0, nil)
	h.Sent(consensus.Everyone, &h.commit)
	h.receive(0, &h.commit)
	h.receive(2, &h.commit)
	h.persist(consensus.RecCommitted, view, n)
	h.receive(3, &h.commit)
	h.Executed(n)
	h.executed.N = n
	h.iterate(consensus.InExecuted, 0, nil)
}

func (h *host) report(n uint64) *pbftv1.GetTraceResponse {
	return h.Report(&pbftv1.GetTraceRequest{Batch: n, ViewChanges: true})
}

// describe lists events with their times in milliseconds. "<" marks a sender and ">" a receiver.
func (h *host) describe(events []*pbftv1.TraceEvent) string {
	var words []string
	for _, e := range events {
		word := fmt.Sprint((e.GetTimeUs()-h.start.UnixMicro())/1000, ":",
			strings.ToLower(strings.TrimPrefix(e.GetKind().String(), "TRACE_KIND_")))
		switch {
		case e.GetSent():
			word += ">"
		case e.GetPeer() >= 0:
			word += fmt.Sprint("<", e.GetPeer())
		case e.GetCause() != "":
			word += "(" + e.GetCause() + ")"
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

func (h *host) expect(t *testing.T, events []*pbftv1.TraceEvent, want string) {
	t.Helper()
	if got := h.describe(events); got != want {
		t.Errorf("the trace is\n%s\nwant\n%s", got, want)
	}
}

func TestEachStepOfABatchIsRecordedOnceWithItsTime(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		h := newHost(t, time.Millisecond)
		h.in.Group = h.batch.Groups[0]
		h.iterate(consensus.InRequest, 0, nil)
		h.order(0, 1)
		h.receive(2, &h.commit) // These two are retransmissions.
		h.Sent(3, &h.commit)
		got := h.report(1)
		h.expect(t, got.GetBatch().GetEvents(), "2:pre_prepare<0 1:request 3:prepare> 4:prepare<0 5:prepare<2 5:prepared "+
			"6:prepare<3 7:commit> 8:commit<0 9:commit<2 9:committed 10:commit<3 10:executed")
		if got.GetLatestBatch() != 1 || got.GetTimedBatches() != 1 || got.GetTimedUs() != 9000 {
			t.Errorf("the latest batch is %d, and %d timed batches took %d µs; want 1, 1 and 9000",
				got.GetLatestBatch(), got.GetTimedBatches(), got.GetTimedUs())
		}
	})
}

func TestABatchIsTracedInTheViewThatCommitsIt(t *testing.T) {
	h := newHost(t, 0)
	h.order(0, 1)
	h.accept(0, 2)
	before := h.report(1).GetBatch()
	h.order(1, 1) // The new view repeats the votes for a batch that was executed already.
	h.order(1, 2)
	if after := h.report(1).GetBatch(); !proto.Equal(before, after) {
		t.Errorf("the trace of an executed batch changed from %v to %v", before, after)
	}
	events := h.report(2).GetBatch().GetEvents()
	old := slices.ContainsFunc(events, func(e *pbftv1.TraceEvent) bool { return e.GetView() != 1 })
	if old || !strings.Contains(h.describe(events), "prepare>") {
		t.Errorf("want the messages of view 1 only, got %v", events)
	}
}

func TestAViewChangeIsRecordedWithItsCause(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		h := newHost(t, time.Millisecond)
		h.receive(0, &message.Status{})
		h.in.Group = h.batch.Groups[0]
		h.iterate(consensus.InRequest, 0, nil)
		h.receive(2, &message.ViewChange{NewView: 1})
		if got := h.report(0).GetOpenViewChange(); got != nil {
			t.Errorf("a single peer's message has opened a view change: %v", got)
		}
		h.iterate(consensus.InTick, 0, nil)
		h.Asked(1, consensus.NoProgress)
		h.Sent(consensus.Everyone, &message.ViewChange{NewView: 1})
		if got := h.report(0).GetOpenViewChange(); got.GetNewView() != 1 {
			t.Errorf("the open view change is %v, want one for view 1", got)
		}
		h.receive(3, &message.ViewChange{NewView: 1})
		h.Sent(consensus.Everyone, &message.NewView{View: 1})
		h.Installed(TracePosition{View: 1, Primary: 1})
		h.receive(0, &message.ViewChange{NewView: 1})
		h.order(1, 1)
		got := h.report(0)
		h.expect(t, got.GetLastViewChange().GetEvents(), "3:view_change<2 1:last_heard<0 2:request 4:asked(no_progress) "+
			"4:view_change> 5:view_change<3 5:new_view> 5:installed 6:view_change<0 15:executed")
		if c := got.GetLastViewChange(); c.GetOldPrimary() != 0 || c.GetNewPrimary() != 1 || got.GetOpenViewChange() != nil {
			t.Errorf("want a completed change from replica 0 to replica 1, got %v", got)
		}
	})
}

func TestAFaultyPeerCanNeitherEmptyTheTraceNorMakeItGrow(t *testing.T) {
	h, random := newHost(t, 0), rand.New(rand.NewPCG(1, 2))
	const last = 2 * keptBatches
	h.Installed(TracePosition{View: 1})
	for n := range uint64(last) {
		h.order(1, n+1)
	}
	const oldest = last - keptBatches + maxAhead + 1
	before := h.report(oldest)
	for range 20000 {
		n, view := random.Uint64N(4*last), 2+random.Uint64N(1000)
		h.receive(3, &message.Prepare{N: n, View: view})
		h.receive(3, &message.Commit{N: random.Uint64(), View: view})
		h.receive(3, &message.ViewChange{NewView: view})
		h.receive(3, &message.NewView{View: view})
	}
	after := h.report(oldest)
	before.NowUs = after.GetNowUs()
	if before.GetBatch() == nil || !proto.Equal(before, after) {
		t.Errorf("the trace changed from %v to %v", before, after)
	}
	for i := range h.batches.slots {
		if s := &h.batches.slots[i]; len(s.events) > 12 {
			t.Fatalf("batch %d has %d events, want at most 12", s.n, len(s.events))
		}
	}
	if got := len(h.views.open.events); got > 2*maxAlike {
		t.Errorf("the next view change has %d events from one peer, want at most 2*maxAlike", got)
	}
}

func TestABusyReplicaTracesEveryEighthBatchUntilItCalmsDown(t *testing.T) {
	h, n := newHost(t, 0), uint64(0)
	traced := func(batches int) (list []uint64) {
		for range batches {
			n++
			h.order(0, n)
			if h.report(n).GetBatch() != nil {
				list = append(list, n)
			}
		}
		h.Tick(TracePosition{})
		return list
	}
	if got := len(traced(busyBatches)) + len(traced(busyBatches+1)); got != 21 {
		t.Errorf("%d of the first 21 batches were traced, want all", got)
	}
	if got := traced(20); !slices.Equal(got, []uint64{24, 32, 40}) || h.report(0).GetLatestBatch() != 40 {
		t.Errorf("the busy replica traced the batches %v, want 24, 32 and 40", got)
	}
	for range busyTicks {
		traced(0)
	}
	if got := traced(2); !slices.Equal(got, []uint64{42, 43}) {
		t.Errorf("the idle replica traced the batches %v, want 42 and 43", got)
	}
}

func TestTracingABatchAllocatesNothing(t *testing.T) {
	h, n := newHost(t, 0), uint64(0)
	next := func() { n++; h.order(0, n) }
	for range keptBatches {
		next()
	}
	if got := testing.AllocsPerRun(100, next); got != 0 {
		t.Errorf("tracing a batch allocates %v times", got)
	}
}

// BenchmarkTraceBatch measures what one replica of four spends on tracing a batch with one request. That is the worst
// case, because every message gets its own iteration of the event loop, and therefore its own reading of the clock.
func BenchmarkTraceBatch(b *testing.B) {
	for _, perTick := range []uint64{busyBatches, 3 * busyBatches} {
		b.Run(fmt.Sprint(100*perTick, "-per-second"), func(b *testing.B) {
			h, n := newHost(b, 0), uint64(0)
			h.in.Group = h.batch.Groups[0]
			for b.Loop() {
				n++
				h.in.Group.Session, h.batch.Groups[0].Session = n, n
				h.iterate(consensus.InRequest, 0, nil)
				h.order(0, n)
				if n%perTick == 0 {
					h.Tick(TracePosition{})
				}
			}
		})
	}
}

// BenchmarkGroup measures the cost of each further group of requests in a batch.
func BenchmarkGroup(b *testing.B) {
	h := newHost(b, 0)
	h.in.Kind, h.in.Group = consensus.InRequest, h.batch.Groups[0]
	for b.Loop() {
		h.in.Group.Session++
		h.Stepped(&h.in, nil)
	}
}
