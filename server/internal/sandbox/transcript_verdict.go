package sandbox

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/base/escape"
)

// A step is a line of a transcript that has been performed. The keys of its maps are resultMark and eventMark.
type step struct {
	line       int
	text       string
	got, want  map[string][]string
	failed     map[string]bool // whether the lines in got report a failure
	undeployed bool            // whether the step is an upgrade that has failed
}

func newStep(line int, text string) *step {
	return &step{
		line:   line,
		text:   escape.Printable(text),
		got:    map[string][]string{},
		want:   map[string][]string{},
		failed: map[string]bool{},
	}
}

// A Verdict says whether a program has done what a transcript expects.
type Verdict struct {
	Steps       int          `json:"steps"`
	Checked     int          `json:"checked"` // Checked counts the steps that have expectations.
	Differences []Difference `json:"differences"`
}

// A Difference is a result, or a list of events, that a transcript does not expect.
type Difference struct {
	Line int      `json:"line"`
	Step string   `json:"step"`
	Want []string `json:"want"` // Want is empty if the step was merely expected not to fail.
	Got  []string `json:"got"`

	undeployed bool
	ofEvents   bool
}

func (v *Verdict) judge(s *step) {
	v.Steps++
	if len(s.want) > 0 {
		v.Checked++
	}

	for _, mark := range []string{resultMark, eventMark} {
		want, expected := s.want[mark]
		if !expected && !s.failed[mark] {
			continue
		}

		// A mark by itself stands for nothing, so that a transcript can say that there are no events.
		got := s.got[mark]
		if len(got) == 0 {
			got = []string{mark}
		}
		if slices.EqualFunc(want, got, matches) {
			continue
		}

		v.Differences = append(v.Differences, Difference{
			Line:       s.line,
			Step:       s.text,
			Want:       append([]string{}, want...),
			Got:        got,
			undeployed: s.undeployed,
			ofEvents:   mark == eventMark,
		})
	}
}

// finish forgives the failed calls of a transcript without any expectations, whose author is only trying things out. A
// failed upgrade always counts, because scripts rehearse upgrades. So does a failed timer in a rehearsal.
func (v *Verdict) finish(rehearsal bool) {
	if v.Checked == 0 {
		v.Differences = slices.DeleteFunc(v.Differences, func(d Difference) bool {
			return !d.undeployed && (!rehearsal || !d.ofEvents)
		})
	}
}

// matches compares two lines. Three dots at the end of the expected one stand for any text.
func matches(want, got string) bool {
	if beginning, open := strings.CutSuffix(want, "..."); open {
		// The line may have lost a final space, as an empty result does.
		return strings.HasPrefix(got+" ", beginning)
	}
	return want == got
}

// Describe returns the lines that explain a difference in the named transcript.
func (d Difference) Describe(file string) string {
	const nextLine = "\n       "
	want := strings.Join(d.Want, nextLine)
	if want == "" {
		want = "no failure"
	}
	return fmt.Sprintf("%s:%d: %s\n  want %s\n  got  %s\n",
		escape.Printable(file), d.Line, escape.Clip(d.Step, 200), want, strings.Join(d.Got, nextLine))
}
