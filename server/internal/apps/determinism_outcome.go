package apps

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"maps"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/server/internal/execution/orderedread"
	"github.com/pbft-go/pbft/server/statemachine"
)

// An outcome is everything that one execution of a batch has done.
type outcome struct {
	source  string // source names the replica or the instance that executed the batch.
	changes map[slot]change
	results []string
	events  []event
	failure string // failure describes a panic or a wrong number of results.
}

// A slot is the place of an entry or a timer in the state.
type slot struct {
	key   string
	timer bool
}

// content is what a slot holds. For a timer, value is its time in decimal.
type content struct {
	value  string
	exists bool
}

// A change says how a batch has changed a slot. An outcome omits the slots that end up as they were.
type change struct {
	before, after content
	order         int // order is the number of slots that the batch had written before this one.
	op            int // op is the number of results that the batch had when it last wrote the slot.
}

type event struct {
	topic, data string
	concludes   bool // concludes is set if this is really a call of Conclude, whose argument is data.
}

func (o *outcome) equal(other *outcome) bool {
	return o.failure == other.failure && slices.Equal(o.results, other.results) && slices.Equal(o.events, other.events) &&
		maps.EqualFunc(o.changes, other.changes, func(a, b change) bool { return a.after == b.after })
}

// An applyFunc executes a batch, or reports false if it cannot.
type applyFunc = func(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) bool

var errUndo = errors.New("undo the batch")

// try is like execute, but leaves the state as it was.
func try(source string, b *statemachine.Batch, st statemachine.State, apply applyFunc) (o *outcome) {
	_ = statemachine.Atomically(st, func(st statemachine.State) error {
		o = execute(source, b, st, apply)
		return errUndo
	})
	return o
}

// execute calls apply, and returns what it did, or nil if it reported false.
func execute(source string, b *statemachine.Batch, st statemachine.State, apply applyFunc) (o *outcome) {
	o = &outcome{source: source, changes: make(map[slot]change)}
	w := &watcher{State: st, outcome: o, batch: b.N}
	lent := lend(b)
	defer func() {
		if v := recover(); v != nil {
			o.failure = describePanic(v)
		}
		w.finish()
		spoil(lent)
	}()

	if !apply(lent, w, &w.results) {
		return nil
	}
	if got := w.results.Len(); got != len(b.Ops) {
		o.failure = fmt.Sprintf("gave %d results for %d operations", got, len(b.Ops))
	}
	return o
}

// describePanic describes the value and the location of a panic in the application. It must be called by the deferred
// function that has recovered v, while the frames of the panic are still on the stack.
func describePanic(v any) string {
	const skip = 3 // runtime.Callers, describePanic and the deferred function
	var callers [16]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(skip, callers[:])])
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if !strings.HasPrefix(frame.Function, "runtime.") && !strings.HasPrefix(frame.Function, "internal/runtime/") {
			return fmt.Sprintf("panicked: %v (at %s:%d)", v, frame.File, frame.Line)
		}
	}
	return fmt.Sprintf("panicked: %v", v)
}

// lend returns a copy of a batch, so that an instance that modifies it does not affect the others.
func lend(b *statemachine.Batch) *statemachine.Batch {
	lent := *b
	lent.Ops = slices.Clone(b.Ops)
	lent.Timers = slices.Clone(b.Timers)
	for i := range lent.Ops {
		lent.Ops[i].Data = bytes.Clone(lent.Ops[i].Data)
	}
	for i := range lent.Timers {
		lent.Timers[i].Key = bytes.Clone(lent.Timers[i].Key)
	}
	return &lent
}

// spoil overwrites a batch that lend has returned. An instance that has wrongly retained part of the batch then behaves
// differently from a freshly restored instance.
func spoil(b *statemachine.Batch) {
	for _, op := range b.Ops {
		clear(op.Data)
	}
	for _, timer := range b.Timers {
		clear(timer.Key)
	}
}

// A watcher is a State that notes what the application does to it. It has all the optional methods of a replica's
// state.
type watcher struct {
	statemachine.State
	outcome *outcome
	results statemachine.Results

	batch     uint64
	concluded *deployment.Program // concluded is the active program once Conclude has been called, and nil before.
}

func (w *watcher) read(s slot) content {
	if s.timer {
		atUS, ok := statemachine.TimerAt(w.State, []byte(s.key))
		if !ok {
			return content{}
		}
		return content{value: strconv.FormatInt(atUS, 10), exists: true}
	}
	value, ok := w.Get([]byte(s.key))
	return content{value: string(value), exists: ok}
}

// touch must be called before a slot is written.
func (w *watcher) touch(s slot) {
	c, seen := w.outcome.changes[s]
	if !seen {
		c = change{before: w.read(s), order: len(w.outcome.changes)}
	}
	c.op = w.results.Len()
	w.outcome.changes[s] = c
}

// finish completes the outcome from the state and the results.
func (w *watcher) finish() {
	o := w.outcome
	for s, c := range o.changes {
		c.after = w.read(s)
		o.changes[s] = c
	}
	maps.DeleteFunc(o.changes, func(_ slot, c change) bool { return c.after == c.before })
	for i := range w.results.Len() {
		o.results = append(o.results, string(w.results.Get(i)))
	}
}

func (w *watcher) Put(key, value []byte) bool {
	w.touch(slot{key: string(key)})
	return w.State.Put(key, value)
}

func (w *watcher) Delete(key []byte) {
	w.touch(slot{key: string(key)})
	w.State.Delete(key)
}

func (w *watcher) SetTimer(key []byte, atUS int64) error {
	w.touch(slot{key: string(key), timer: true})
	return statemachine.SetTimer(w.State, key, atUS)
}

func (w *watcher) CancelTimer(key []byte) {
	w.touch(slot{key: string(key), timer: true})
	statemachine.CancelTimer(w.State, key)
}

func (w *watcher) Emit(topic string, data []byte) {
	w.outcome.events = append(w.outcome.events, event{topic: topic, data: string(data)})
}

// Atomically also withdraws the events of a function that fails, as a replica does.
func (w *watcher) Atomically(f func() error) error {
	before := len(w.outcome.events)
	succeeded := false
	defer func() {
		if !succeeded {
			w.outcome.events = w.outcome.events[:before]
		}
	}()
	err := statemachine.Atomically(w.State, func(statemachine.State) error { return f() })
	succeeded = err == nil
	return err
}

func (w *watcher) TimerAt(key []byte) (int64, bool) { return statemachine.TimerAt(w.State, key) }

func (w *watcher) Scan(prefix []byte) iter.Seq2[[]byte, []byte] {
	return statemachine.Scan(w.State, prefix)
}

func (w *watcher) KeysIn(start, end []byte) iter.Seq[[]byte] {
	return statemachine.Keys(w.State, start, end)
}

func (w *watcher) Size() int {
	used, _ := statemachine.Size(w.State)
	return used
}

func (w *watcher) Limit() int {
	_, limit := statemachine.Size(w.State)
	return limit
}

func (w *watcher) OrderedReads() orderedread.Tail { return orderedread.TailOf(w.State) }

func (w *watcher) AppVersion() uint64 { return statemachine.VersionOf(w.State) }

func (w *watcher) RulesVersion() uint64 { return statemachine.RulesVersionOf(w.State) }

func (w *watcher) Floor() int64 { return statemachine.FloorOf(w.State) }

func (w *watcher) Spaces() (statemachine.Spaces, uint64) { return statemachine.SpacesOf(w.State) }

func (w *watcher) SpaceBytes(i int) int { return statemachine.SpaceBytes(w.State, i) }
