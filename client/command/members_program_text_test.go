//go:build !quick

package command

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestASourceCanHideNothing(t *testing.T) {
	for _, test := range []struct{ name, source, want string }{
		{"plain text", "a = \"\\n\"\n\nb\n", "a = \"\\n\"\n\nb\n"},
		{"no final newline", "a", "a\n"},
		{"CRLF", "a\r\nb\r\n", "a\nb\n"},
		{"code after a comment", "# a\rsteal()\n", "# a‹\\r›\nsteal()\n"},
		{"an erased line", "steal() #\x1b[2K\n", "steal() #‹\\x1b›[2K\n"},
		{"an override", "\u202ea\u2066\n", "‹\\u202e›a‹\\u2066›\n"},
		{"a Cyrillic letter", "\u0430dmin\n", "‹\\u0430›dmin\n"},
		{"blank characters", "a\u200d\u3164\ufe0f\n", "a‹\\u200d›‹\\u3164›‹\\ufe0f›\n"},
		{"a tab", "\ta\n", "‹\\t›a\n"},
		{"invalid UTF-8", "\x9b\n", "‹\\x9b›\n"},
		{"a false escape", "‹\\t›\n", "‹\\u2039›\\t‹\\u203a›\n"},
	} {
		if got := escapeSource(test.source); got != test.want {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}

func TestAPaddedCommentCannotPoseAsCode(t *testing.T) {
	const width = 80
	for padding := range 2 * width {
		source := "#" + strings.Repeat(" ", padding) + "    +check_owner()\n"
		shown := showSource("new", source)
		shown.Replaces = "old"
		shown.Difference = sourceDifference("pass\n", source)

		for row := range strings.SplitSeq(shown.full(width), "\n") {
			if utf8.RuneCountInString(row) > width || strings.HasPrefix(row, "    +check") {
				t.Fatalf("with %d blanks, the row %q would wrap, or looks like an added line", padding, row)
			}
		}
	}
}

func TestNewLineEndingsDoNotBuryAChange(t *testing.T) {
	got := sourceDifference("a\nb\nc\n", "a\r\nB\r\nc")
	if want := "--- active\n+++ proposed\n@@ -1,3 +1,3 @@\n a\n-b\n+B\n c\n"; got != want {
		t.Errorf("got the difference\n%swant\n%s", got, want)
	}
}

func TestAListLeavesOutALongProgramAltogether(t *testing.T) {
	p := &newTestbed("").program
	proposal := &shownProposal{ID: "ID", Program: showSource("new", strings.Repeat("pass\n", 1000))}

	if got := p.programText(proposal, false); strings.Contains(got, "pass") || !strings.Contains(got, "proposals ID") {
		t.Errorf("the list has %q, want only the command that shows the source", got)
	}
	if got := strings.Count(p.programText(proposal, true), "pass"); got != 1000 {
		t.Errorf("the full text has %d lines of the source, want 1000", got)
	}
}
