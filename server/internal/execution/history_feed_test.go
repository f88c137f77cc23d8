package execution

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/statemachine"
)

// emitter is an application that returns n bytes if the operation is the number n, and otherwise returns the
// operation itself. It emits each result as an event.
type emitter struct{}

func newEmitter() statemachine.StateMachine { return emitter{} }

func (emitter) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		result := op.Data
		if size, err := strconv.Atoi(string(op.Data)); err == nil {
			result = []byte(text(size))
		}
		_ = statemachine.Atomically(st, func(st statemachine.State) error {
			statemachine.Emit(st, "undone", nil)
			return errors.New("undo")
		})
		statemachine.Emit(st, "topic\xff", result)
		st.Put([]byte("last"), op.Data)
		r.Add(result)
	}
}

func (emitter) Read(_ []byte, st statemachine.View, b []byte) ([]byte, bool) {
	statemachine.Emit(st.(statemachine.State), "read", nil)
	value, _ := st.Get([]byte("last"))
	return append(b, value...), true
}

func emitterConfig() Config {
	cfg := persistConfig()
	cfg.ClientWindow, cfg.HistoryKeep = 1024, -1
	return cfg
}

func emitterHost(t *testing.T) *host { return newHost(t, emitterConfig(), newEmitter) }

// followed returns a description of each entry and gap in an engine's feed, starting at the given position.
func followed(t *testing.T, e *Engine, kind feed.Kind, from feed.Position) (list []string) {
	t.Helper()
	for p, ok := e.Page(kind, from); ok; p, ok = e.Page(kind, p.Next) {
		if err := p.Check(); err != nil || len(p.Entries) > feed.MaxEntries {
			t.Fatalf("a page with %d entries is too long or invalid: %v", len(p.Entries), err)
		}
		if p.Gap {
			list = append(list, fmt.Sprintf("gap to %v", p.Next))
		}
		for _, x := range p.Entries {
			value := string(x.Value)
			switch {
			case x.NoResult:
				value = "unknown"
			case x.Size > 0 && x.Digest == e.cfg.Cluster.ValueDigest([]byte(text(int(x.Size)))):
				value = fmt.Sprint("omitted ", x.Size)
			case len(value) > 10:
				value = fmt.Sprint(len(value), " bytes")
			}
			list = append(list, fmt.Sprintf("%v %s%s: %s", x.Position, x.Op, x.Topic, value))
		}
	}
	return list
}

func wantFollowed(t *testing.T, e *Engine, kind feed.Kind, from feed.Position, want ...string) {
	t.Helper()
	if got := followed(t, e, kind, from); !slices.Equal(got, want) {
		t.Errorf("feed %d from %v is\n%s\nwant\n%s", kind, from, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestResultsAndEventsAreFollowedFromMemoryAndFromDisk(t *testing.T) {
	h := emitterHost(t)
	h.execute(h.batch(false, group(t, "a", 1, op{1, "x"}, op{2, "y"})))
	h.Answer(nil)
	h.execute(&consensus.Exec{N: 2, Stable: 1})
	h.execute(h.batch(false, group(t, "a", 1, op{2, "y"}, op{3, "0"}))) // Number 2 is a duplicate.
	h.SaveSoon()
	h.run("b", 1, "600000", "600000", fmt.Sprint(statemachine.MaxFollowed+1))
	for range 2 {
		wantFollowed(t, h.Engine, feed.Log, feed.Position{Batch: 1, Index: 1}, "1.1 y: y", "3.0 0: ",
			"4.0 600000: 600000 bytes", "4.1 600000: 600000 bytes", "4.2 4194305: omitted 4194305")
		wantFollowed(t, h.Engine, feed.Events, feed.First, "1.0 topic\uFFFD: x", "1.1 topic\uFFFD: y", "3.0 topic\uFFFD: ",
			"4.0 topic\uFFFD: 600000 bytes", "4.1 topic\uFFFD: 600000 bytes", "4.2 topic\uFFFD: omitted 4194305")
		wantFollowed(t, h.Engine, feed.Log, feed.Position{Batch: 4, Index: 9})
		h.reload()
	}
}

func TestBatchesOfAnEarlierReleaseLackResultsAndEvents(t *testing.T) {
	h := emitterHost(t)
	for i, data := range []string{"w", "x", "y", "z"} {
		h.SaveSoon()
		h.run("a", uint64(i), data)
	}
	db := h.altered(func(s Save) error {
		return errors.Join(s.DeleteRange(keyOf(nil, tableOutputs, 0), keyOf(nil, tableOutputs, 3)),
			s.Delete(keyOf(nil, tableHistory, 3)))
	})
	defer closed(t, db)
	e, _, err := Open(h.cfg, emitter{}, db)
	if err != nil {
		t.Fatal(err)
	}
	wantFollowed(t, e, feed.Log, feed.First, "1.0 w: unknown", "2.0 x: unknown", "gap to 4.0", "4.0 z: z")
	wantFollowed(t, e, feed.Events, feed.First, "gap to 3.0", "gap to 4.0", "4.0 topic\uFFFD: z")
}

func TestOutputsAreTrimmedWithTheirBatches(t *testing.T) {
	h := emitterHost(t)
	h.Engine.cfg.HistoryKeep = 100_000
	for i := range uint64(20) {
		h.SaveSoon()
		h.run("a", i, "10000")
	}
	size := 0
	if err := scanTable(h.db, tableOutputs, func(_, value []byte) error {
		size += len(value)
		return nil
	}); err != nil || size == 0 || size > 100_000 {
		t.Errorf("the outputs on disk have %d bytes, want at most 100000: %v", size, err)
	}
}

func TestAnyReaderAnswersAsOfTheBatchesSinceItsLastChange(t *testing.T) {
	h := emitterHost(t)
	h.run("a", 1, "old")
	h.run("a", 2, "new")
	h.execute(&consensus.Exec{N: 3, Stable: 2})
	h.run("a", 2, "new") // This is a duplicate.
	for n, want := range []bool{false, false, true, true, true, false} {
		if got, ok := h.AnswerAt(uint64(n), "", nil); ok != want || ok && string(got) != "new" {
			t.Errorf("AnswerAt(%d) = %q, %v; want the new value for batches 2 to 4, and otherwise no answer", n, got, ok)
		}
	}
}

// quiet is like emitter, but its events are tiny, however large its results are.
type quiet struct{}

func (quiet) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		size, _ := strconv.Atoi(string(op.Data))
		statemachine.Emit(st, "topic", op.Data)
		r.AddString(text(size))
	}
}

// Execution waits while a page is read, and a batch's events are stored together with its results.
func TestAPageOfEventsReadsOnlyAFewLargeResults(t *testing.T) {
	const batches, size = 8, feed.PageBytes
	h := newHost(t, emitterConfig(), func() statemachine.StateMachine { return quiet{} })
	for i := range uint64(batches) {
		h.SaveSoon()
		h.run("a", i, strconv.Itoa(size))
	}
	h.reload()
	if p, _ := h.Page(feed.Events, feed.First); len(p.Entries) == 0 || len(p.Entries) > maxPageRead/size {
		t.Errorf("the first page has the events of %d batches with results of %d bytes, want some, within maxPageRead",
			len(p.Entries), size)
	}
	if got := followed(t, h.Engine, feed.Events, feed.First); len(got) != batches {
		t.Errorf("the events are %q, want %d of them", got, batches)
	}
}

func TestAPageDoesNotKeepTheOtherResultsOfALargeBatchInMemory(t *testing.T) {
	h := newHost(t, emitterConfig(), func() statemachine.StateMachine { return quiet{} })
	h.run("a", 1, strconv.Itoa(2*maxPageRead))
	p, _ := h.Page(feed.Events, feed.First)
	clear(h.history.entries[0].outputs)
	if got := string(p.Entries[0].Value); got != strconv.Itoa(2*maxPageRead) {
		t.Errorf("the event has become %q, so the page refers to the outputs of the whole batch", got)
	}
}

func TestAReplicaWhoseStateWasWrongDoesNotVouchForItsResultsAfterwards(t *testing.T) {
	r := newRing(t, 4, 0, puts)
	cfg := labConfig()
	cfg.Self = 3
	h := newHost(t, cfg, func() statemachine.StateMachine { return wrong{} })
	r.engines[3] = h.Engine
	r.replay(3)
	h.Discard(4)
	r.install(4)
	h.settle()

	// Even the decision whether to execute a request depends on the state.
	if p, _ := h.Page(feed.Log, feed.First); !p.Gap || p.Next.Batch != 5 {
		t.Errorf("the log has %d entries before %v, want a gap up to batch 5", len(p.Entries), p.Next)
	}
}
