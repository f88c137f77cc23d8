package sandbox

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/server/program"
)

// showCalls shows calls of the active program. A timer that fails is retried every minute, so each of its errors is
// shown only once.
func (p *Player) showCalls(calls []Call) {
	type fault struct{ key, result string }
	seen := map[fault]bool{}
	repeats := 0

	for _, call := range calls {
		if call.Function == program.Timer && call.Failed {
			f := fault{key: call.Argument, result: call.Result}
			if seen[f] {
				repeats++
				continue
			}
			seen[f] = true
		}
		p.showCall(call, p.program)
	}

	if repeats > 0 {
		p.remark("retries that failed in the same way: %d", repeats)
	}
}

// showCall shows a call of the program in the given file, and records its outcome in the current step.
func (p *Player) showCall(call Call, file string) {
	// A timer has no result, so its failure shows as an event.
	outcome := resultMark
	if call.Function == program.Timer {
		outcome = eventMark
		p.remark("timer %s at %s", call.Argument, formatTime(call.TimeUS))
	}

	for _, text := range call.Printed {
		p.printLines(commentMark+" print:", text)
	}
	if p.step != nil && outcome == resultMark {
		for line := range strings.SplitSeq(call.Result, "\n") {
			p.record(resultMark, line)
		}
	}
	for _, event := range call.Events {
		p.record(eventMark, event.Topic+" "+event.Data)
	}

	if call.Warning != "" && !p.warned {
		p.warned = true
		p.remark("warning: %s", call.Warning)
	}

	// Endless recursion would otherwise fill the screen with one line.
	for _, frame := range slices.Compact(slices.Clone(call.Trace)) {
		p.remark("at %s:%d, in %s", file, frame.Line, frame.Function)
	}
	if call.Fuel > 0 {
		p.remark("fuel: %d of %d", call.Fuel, call.Function.Fuel())
	}

	if p.step != nil && call.Failed {
		p.step.failed[outcome] = true
		p.step.undeployed = p.step.undeployed || call.Function == program.Upgrade
	}

	// The timers that are due at once fire before the first step, which therefore cannot answer for them.
	if p.step == nil && p.Rehearsal && call.Failed && outcome == eventMark {
		d := Difference{Step: "upgrade " + escape.Printable(file), Want: []string{}, ofEvents: true}
		for _, event := range call.Events {
			d.Got = append(d.Got, marked(eventMark, event.Topic+" "+event.Data))
		}
		p.verdict.Differences = append(p.verdict.Differences, d)
	}
}

// record prints an event or a line of a result, and keeps it for comparison. Without a step, it prints a comment.
func (p *Player) record(mark, text string) {
	line := marked(mark, text)
	if p.step == nil {
		p.remark("%s", line)
		return
	}

	p.step.got[mark] = append(p.step.got[mark], line)
	fmt.Fprintf(p.Out, "  %s\n", line)
}

func (p *Player) remark(format string, args ...any) {
	p.printLines(commentMark, escape.Printable(fmt.Sprintf(format, args...)))
}

func (p *Player) printLines(mark, text string) {
	indent := "  "
	if p.step == nil {
		indent = ""
	}
	for line := range strings.SplitSeq(text, "\n") {
		fmt.Fprintln(p.Out, indent+marked(mark, line))
	}
}

// marked returns a line as it is shown and compared. Spaces at its end do not count, because editors remove them.
func marked(mark, text string) string { return strings.TrimSpace(mark + " " + escape.Printable(text)) }

func formatTime(us int64) string { return time.UnixMicro(us).UTC().Format(time.RFC3339) }
