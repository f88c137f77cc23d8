//go:build linux

package faults

import (
	"fmt"
	"slices"
	"testing"

	"github.com/anishathalye/porcupine"
)

// keyCount is small, so that the clients often contend for the same key.
const keyCount = 4

type kind int

const (
	get    kind = iota // get reads one key.
	list               // list reads all keys.
	put                // put writes one key.
	remove             // remove deletes one key.
	swap               // swap writes a key and the next one in a transaction, if the first has the expected revision.
)

// A call is the input of an operation. Its value is unique within a history.
type call struct {
	kind     kind
	key      int
	value    string
	expected int64
}

// An entry is the state of a key. It is zero if the key does not exist.
type entry struct {
	value                string
	create, mod, version int64
}

// An answer is the output of an operation.
type answer struct {
	unknown  bool // unknown is set if the call failed, so that it may take effect at any later time, or never.
	revision int64
	changed  bool
	seen     [keyCount]entry // seen holds the keys that the call has read, or has replaced.
}

// An event is a change that a watch reports. For a deletion, only the mod field of now is set.
type event struct {
	key       int
	now, prev entry
}

// A store is the sequential specification.
type store struct {
	revision int64
	keys     [keyCount]entry
}

var emptyStore = store{revision: 1}

// apply returns the store after a call, the call's answer, and its events.
func (s store) apply(c call) (store, answer, []event) {
	var a answer
	var written []int
	switch c.kind {
	case list:
		a.seen = s.keys
	case put:
		written = []int{c.key}
	case remove:
		if s.keys[c.key] != (entry{}) {
			written = []int{c.key}
		}
	case swap:
		if s.keys[c.key].mod == c.expected {
			written = []int{c.key, (c.key + 1) % keyCount}
		}
	}
	a.seen[c.key], a.changed = s.keys[c.key], len(written) > 0
	if a.changed {
		s.revision++
	}
	var events []event
	for _, key := range written {
		e := event{key: key, now: entry{mod: s.revision}, prev: s.keys[key]}
		s.keys[key] = entry{}
		if c.kind != remove {
			e.now = entry{value: c.value, create: e.prev.create, mod: s.revision, version: e.prev.version + 1}
			if e.prev.version == 0 {
				e.now.create = s.revision
			}
			s.keys[key] = e.now
		}
		events = append(events, e)
	}
	a.revision = s.revision
	return s, a, events
}

var model = porcupine.Model{
	Init: func() any { return emptyStore },
	Step: func(state, input, output any) (bool, any) {
		next, want, _ := state.(store).apply(input.(call))
		got := output.(answer)
		return got.unknown || got == want, next
	},
}

// checkEvents returns an error unless events, from a watch of all keys, are exactly the changes that the history has
// made up to the given revision.
func checkEvents(history []porcupine.Operation, events []event, last int64) error {
	acknowledged := make(map[int64]call)
	var unknown []call
	for _, o := range history {
		switch a := o.Output.(answer); {
		case a.unknown:
			unknown = append(unknown, o.Input.(call))
		case a.changed:
			acknowledged[a.revision] = o.Input.(call)
		}
	}
	for s := emptyStore; s.revision < last; {
		explains := func(c call) bool {
			_, _, want := s.apply(c)
			return len(want) > 0 && len(want) <= len(events) && slices.Equal(want, events[:len(want)])
		}
		c, known := acknowledged[s.revision+1]
		if i := slices.IndexFunc(unknown, explains); !known && i >= 0 {
			c, known = unknown[i], true
			unknown = slices.Delete(unknown, i, i+1)
		}
		if !known || !explains(c) {
			return fmt.Errorf("revision %d was made by %+v (known: %v), but the next events are %+v",
				s.revision+1, c, known, events[:min(2, len(events))])
		}
		next, _, made := s.apply(c)
		s, events = next, events[len(made):]
	}
	if len(events) > 0 {
		return fmt.Errorf("the event %+v follows the last revision, %d", events[0], last)
	}
	return nil
}

func TestTheChecksNoticeFaults(t *testing.T) {
	calls := []call{{kind: put, value: "a"}, {kind: swap, value: "b", expected: 2}, {kind: remove, key: 1}, {kind: get}}
	var history []porcupine.Operation
	var events []event
	s := emptyStore
	for i, c := range calls {
		next, a, made := s.apply(c)
		s, events = next, append(events, made...)
		history = append(history, porcupine.Operation{Input: c, Output: a, Call: int64(2 * i), Return: int64(2*i + 1)})
	}
	if err := checkEvents(history, events, s.revision); err != nil || !porcupine.CheckOperations(model, history) {
		t.Fatalf("a correct history was rejected (%v)", err)
	}
	for name, wrong := range map[string][]event{
		"a dropped event":       slices.Delete(slices.Clone(events), 2, 3),
		"a dropped last event":  events[:3],
		"a repeated event":      slices.Insert(slices.Clone(events), 1, events[0]),
		"a repeated last event": append(slices.Clone(events), events[3]),
		"events out of order":   {events[1], events[2], events[0], events[3]},
	} {
		if checkEvents(history, wrong, s.revision) == nil {
			t.Errorf("%s went unnoticed", name)
		}
	}
	history[3].Output = answer{revision: 2, seen: [keyCount]entry{{"a", 2, 2, 1}}}
	if porcupine.CheckOperations(model, history) {
		t.Error("a stale read went unnoticed")
	}
}
