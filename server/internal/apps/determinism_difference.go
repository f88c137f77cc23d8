package apps

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/server/statemachine"
)

// A Difference describes a batch that was executed in more than one way.
type Difference struct {
	Batch uint64
	// Key is the first key whose entry or timer differs. It is nil if only results or events differ.
	Key []byte
	// Details describes, on several lines, what each replica or instance did. Keys and values are quoted, so it is safe to
	// print.
	Details string
}

// Error implements error.
func (d *Difference) Error() string {
	return fmt.Sprintf("batch %d is the first that differs\n%s", d.Batch, strings.TrimSuffix(d.Details, "\n"))
}

// differ compares the outcomes of a batch, and returns nil if they are all equal. If the replicas disagree with each
// other, it looks for the first difference among them, because this program may be a corrected one.
func differ(b *statemachine.Batch, recorded, runs []*outcome) *Difference {
	r := report{batch: b, all: slices.Concat(recorded, runs), runs: runs}
	switch {
	case !allEqual(recorded):
		r.compared = recorded
	case !allEqual(runs):
		r.compared = runs
	case !allEqual(r.all):
		r.compared = r.all
	default:
		return nil
	}
	d := &Difference{Batch: b.N}
	r.describeFailures()
	if s, found := r.firstSlot(); found {
		d.Key = []byte(s.key)
		r.describeSlot(s)
	}
	r.describeResults()
	r.describeEvents()
	d.Details = r.text.String()
	return d
}

func allEqual(list []*outcome) bool {
	return !slices.ContainsFunc(list, func(o *outcome) bool { return !o.equal(list[0]) })
}

// A report builds the details of a Difference.
type report struct {
	batch    *statemachine.Batch
	compared []*outcome // compared holds the outcomes in which to look for differences.
	all      []*outcome // all holds the outcomes to show.
	runs     []*outcome // runs holds the outcomes that come from instances rather than from records.
	text     strings.Builder
}

// varies reports whether the function what returns different values for the given outcomes.
func varies[T comparable](list []*outcome, what func(*outcome) T) bool {
	return slices.ContainsFunc(list, func(o *outcome) bool { return what(o) != what(list[0]) })
}

// list writes a heading, and then a line for each outcome.
func (r *report) list(heading string, what func(*outcome) string) {
	fmt.Fprintf(&r.text, "%s:\n", heading)
	for _, o := range r.all {
		fmt.Fprintf(&r.text, "  %s: %s\n", o.source, what(o))
	}
}

func (r *report) describeFailures() {
	if !varies(r.all, func(o *outcome) string { return o.failure }) {
		return
	}
	r.list("the application does not always complete the batch", func(o *outcome) string {
		return quote(cmp.Or(o.failure, "completed it"))
	})
}

// firstSlot returns the slot that was written earliest among those that differ. Later ones may be mere consequences.
func (r *report) firstSlot() (first slot, found bool) {
	earliest := 0
	for _, o := range r.compared {
		for s, c := range o.changes {
			differs := varies(r.compared, func(other *outcome) content {
				if theirs, changed := other.changes[s]; changed {
					return theirs.after
				}
				return c.before
			})
			if differs && (!found || c.order < earliest) {
				first = s
				earliest = c.order
				found = true
			}
		}
	}
	return first, found
}

func (r *report) describeSlot(s slot) {
	heading := fmt.Sprintf("key %s differs", quote(s.key))
	if s.timer {
		heading = fmt.Sprintf("timer %s differs", quote(s.key))
	}
	r.list(heading, func(o *outcome) string {
		switch c, changed := o.changes[s]; {
		case !changed:
			return "unchanged"
		case !c.after.exists:
			return "deleted"
		case s.timer:
			return "set to " + c.after.value
		default:
			return quote(c.after.value)
		}
	})
	if len(r.batch.Timers) > 0 {
		return // Timers add no results, so their writes cannot be distinguished from those of an operation.
	}
	if len(r.batch.Ops) == 1 {
		fmt.Fprintf(&r.text, "it was written by %s\n", r.request(0))
		return
	}
	for _, o := range r.runs {
		if c, changed := o.changes[s]; changed && c.op < len(r.batch.Ops) {
			// This is only a guess, because an application need not add each result right after the operation's writes.
			fmt.Fprintf(&r.text, "it was probably written by %s\n", r.request(c.op))
			return
		}
	}
}

func (r *report) describeResults() {
	for i := range r.batch.Ops {
		if varies(r.compared, func(o *outcome) maybe[string] { return at(o.results, i) }) {
			r.list("the result differs for "+r.request(i), func(o *outcome) string {
				if i >= len(o.results) {
					return "no result"
				}
				return quote(o.results[i])
			})
			return
		}
	}
}

func (r *report) describeEvents() {
	most := 0
	for _, o := range r.compared {
		most = max(most, len(o.events))
	}
	for i := range most {
		if varies(r.compared, func(o *outcome) maybe[event] { return at(o.events, i) }) {
			r.list(fmt.Sprintf("event %d of the batch differs", i), func(o *outcome) string {
				if i >= len(o.events) {
					return "not emitted"
				}
				return quote(o.events[i].topic) + " " + quote(o.events[i].data)
			})
			return
		}
	}
}

// A maybe is a value that may be absent.
type maybe[T comparable] struct {
	value   T
	present bool
}

// at returns element i of a list, or an absent value if the list is too short.
func at[T comparable](list []T, i int) maybe[T] {
	if i >= len(list) {
		return maybe[T]{}
	}
	return maybe[T]{value: list[i], present: true}
}

func (r *report) request(i int) string {
	op := r.batch.Ops[i]
	return fmt.Sprintf("request %d of client %q, %s", op.Number, op.Client, quote(string(op.Data)))
}

// maxQuoted is the number of bytes of a key, a value or an operation that a report shows.
const maxQuoted = 200

func quote(s string) string {
	if len(s) > maxQuoted {
		return fmt.Sprintf("%q… (%d bytes)", s[:maxQuoted], len(s))
	}
	return fmt.Sprintf("%q", s)
}
