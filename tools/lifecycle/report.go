//go:build linux

package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

// A tally counts what the seeds have done. It is safe to add to it concurrently.
type tally struct {
	mu                   sync.Mutex
	kinds, circumstances map[string]int
	observed             map[string]int
	seeds, requests      int
	timeouts             int64
	failed               []uint64
}

func newTally() *tally {
	t := &tally{kinds: map[string]int{}, circumstances: map[string]int{}, observed: map[string]int{}}
	for _, k := range kinds {
		t.kinds[k.name] = 0 // This makes a kind that never ran show up in the report.
	}
	return t
}

// add counts a seed and the steps that it has completed.
func (t *tally) add(seed uint64, r *run, completed []*step, passed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.seeds++
	t.requests += r.ledger.count()
	t.timeouts += r.timeouts.Load()
	t.observed["calls repeated"] += int(r.repeats.Load())
	for name, n := range r.observed {
		t.observed[name] += n
	}
	if !passed {
		t.failed = append(t.failed, seed)
	}
	t.addSteps(completed)
}

func (t *tally) addSteps(steps []*step) {
	for _, s := range steps {
		t.kinds[s.kind.name]++
		for _, name := range s.circumstances() {
			t.circumstances[name]++
		}
	}
}

func (t *tally) String() string {
	return fmt.Sprintf("steps: %s\ncircumstances: %s\nby timing: %s\n%d seeds, %d failed; %d requests; "+
		"%d commands timed out and were repeated\n",
		counts(t.kinds), counts(t.circumstances), counts(t.observed), t.seeds, len(t.failed), t.requests, t.timeouts)
}

func counts(byName map[string]int) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		parts = append(parts, fmt.Sprint(name, " ", byName[name]))
	}
	return strings.Join(parts, ", ")
}

// describe returns one line for each step.
func describe(steps []*step) string {
	var b strings.Builder
	for _, s := range steps {
		fmt.Fprintf(&b, "  %v\n", s)
	}
	return b.String()
}

// repeat returns the command that runs a seed again, up to the given step.
func (o *options) repeat(seed uint64, steps int) string {
	line := fmt.Sprintf("go -C tools run ./lifecycle -first %d -seeds 1 -steps %d", seed, max(1, steps))
	if o.bin != "" {
		line += fmt.Sprintf(" -bin %q", o.bin)
	}
	if o.old != "" {
		line += fmt.Sprintf(" -old %q", o.old)
	}
	return line
}
