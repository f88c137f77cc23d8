//go:build linux

package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
)

// ledger holds the executed operations that have been checked against the clients' records so far, over any number of
// rounds. Later dumps must begin with exactly these entries.
type ledger struct {
	entries []entry
	seen    map[string]bool      // seen holds the IDs of the entries.
	open    map[string]operation // open holds the unanswered operations that may still be executed, by ID.
	values  map[string]value     // values holds the value of each key after the last entry.
}

func newLedger() *ledger {
	return &ledger{seen: map[string]bool{}, open: map[string]operation{}, values: map[string]value{}}
}

// findings counts the problems of one kind and remembers the first.
type findings struct {
	count int
	first string
}

func (f *findings) add(format string, args ...any) {
	f.count++
	if f.count == 1 {
		f.first = fmt.Sprintf(format, args...)
	}
}

// appendTo appends the findings, if there are any, to a list of problems.
func (f *findings) appendTo(problems []string, what string) []string {
	if f.count == 0 {
		return problems
	}
	return append(problems, fmt.Sprintf("%d %s; the first is: %s", f.count, what, f.first))
}

// check compares the clients' records of a round with the complete dump taken after it, and returns the problems that
// it finds.
func (l *ledger) check(ops []operation, dump []entry) (problems []string) {
	if len(dump) < len(l.entries) {
		return []string{fmt.Sprintf("the dump has %d operations, but had %d before", len(dump), len(l.entries))}
	}
	if d := difference(dump[:len(l.entries)], l.entries); d != "" {
		return []string{"the dump differs from the previous one: " + d}
	}
	asked := maps.Clone(l.open)
	for _, o := range ops {
		if o.Number != 0 || o.Key != "" { // Any other operation was never sent for ordering.
			asked[idOf(o)] = o
		}
	}
	before := maps.Clone(l.values)
	executed, problems := l.replay(asked, dump[len(l.entries):])
	l.entries = dump

	var missing findings
	for _, o := range ops {
		if o.Known && !o.Read && !executed[idOf(o)] {
			missing.add("[%s] %s", idOf(o), o.Op)
		}
	}
	problems = missing.appendTo(problems, "acknowledged operations are missing")
	for id, o := range l.open {
		if executed[id] {
			ops = append(ops, o) // The operation was submitted in an earlier round.
		}
	}
	problems = append(problems, checkLinear(before, ops)...)
	l.open = map[string]operation{}
	for id, o := range asked {
		if !executed[id] && !o.Known {
			l.open[id] = o
		}
	}
	return problems
}

// replay applies the new entries of a dump to the model. Each operation must have been requested, must occur only once,
// and must produce the recorded result. The order must also respect real time: if A was answered before B was
// requested, A must come before B.
func (l *ledger) replay(asked map[string]operation, dump []entry) (executed map[string]bool, problems []string) {
	var twice, strange, wrong, late findings
	executed = make(map[string]bool, len(dump))
	latest := int64(math.MinInt64) // latest is the latest call time of the operations replayed so far.
	for _, e := range dump {
		if _, keyed := asked[e.op]; keyed || l.seen[e.op] {
			e.id = e.op
		}
		if l.seen[e.id] {
			twice.add("[%s] %s", e.id, e.op)
			continue
		}
		l.seen[e.id] = true
		executed[e.id] = true
		o, known := asked[e.id]
		var op string
		if !known || json.Unmarshal([]byte(e.op), &op) != nil || op != o.Op {
			strange.add("[%s] %s", e.id, e.op)
			continue
		}
		key := keyOf(op)
		result, next := step(l.values[key], op)
		l.values[key] = next
		if o.Known && !o.Gone && result != o.Result {
			wrong.add("[%s] %s was answered with %q, but its result is %q", e.id, op, o.Result, result)
		}
		if o.Known && o.Return < latest {
			late.add("[%s] %s", e.id, op)
		}
		latest = max(latest, o.Call)
	}
	problems = twice.appendTo(problems, "operations were executed twice")
	problems = strange.appendTo(problems, "operations were executed that no client requested")
	problems = wrong.appendTo(problems, "operations had results that imply a different order")
	problems = late.appendTo(problems, "operations were executed after an operation that was submitted only after they "+
		"had been answered")
	return executed, problems
}
