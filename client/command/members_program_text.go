package command

import (
	"context"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/rogpeppe/go-internal/diff"
	"golang.org/x/term"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cli"
	programapp "github.com/pbft-go/pbft/server/program"
)

// This file shows programs to those who must approve them. The author may be hostile, so a source must be able neither
// to hide a part of itself, nor to imitate the text around it.

const (
	// maxListedRows is the longest difference that a list of proposals includes, so that none can crowd out the others.
	maxListedRows = 60

	// defaultWidth is the width of output that goes to no terminal. It fits a line of 120 columns and its margin.
	defaultWidth = 132
	// minWidth leaves room for some text beside the margin.
	minWidth = 20
)

// A shownProgram is a program prepared for display. It also defines the format of --json.
type shownProgram struct {
	SHA256 string `json:"sha256"`
	// Language is the version of the language, if that is known.
	Language *uint64 `json:"language,omitempty"`
	Text     *string `json:"source,omitempty"`
	Source   []byte  `json:"source_base64"`
	// Replaces is the SHA-256 of the program that this one replaces.
	Replaces string `json:"replaces,omitempty"`
	// Difference compares the two. It is escaped, and is only meant for people.
	Difference string `json:"difference,omitempty"`

	warnings []string // These join the description of the change.
}

func showSource(name, source string) *shownProgram {
	return &shownProgram{SHA256: name, Text: cli.Text([]byte(source)), Source: []byte(source)}
}

// compareProgram compares a pending deployment with the program that it would replace. The deployment itself names that
// program, so no replica can choose what it is compared with.
func compareProgram(ctx context.Context, client *pbftclient.Client, d *pbftclient.Deployment) (*shownProgram, error) {
	shown := showSource(d.SHA256, d.Source)
	shown.Language = &d.Language
	if d.Replaces == "" {
		return shown, nil
	}

	active, err := client.ProgramSource(ctx, d.Replaces)
	if err != nil {
		return nil, err
	}
	language, _, err := client.ProgramLanguage(ctx, d.Replaces, math.MaxUint64)
	if err != nil {
		return nil, err
	}

	shown.Replaces = d.Replaces
	shown.Difference = sourceDifference(active, d.Source)

	// This is no reason to refuse, because a program's timers must never prevent its replacement.
	if !programapp.HandlesTimers(d.Source, d.Language) && programapp.Check(d.Source, d.Language) == nil {
		shown.warnings = timerWarnings(ctx, client, programapp.HandlesTimers(active, language))
	}
	if d.Language != language {
		shown.warnings = append(shown.warnings, fmt.Sprintf("warning: the language changes from %d to %d, so even "+
			"unchanged lines may behave differently (see docs/programs.md#versions-of-the-language)", language, d.Language))
	}
	return shown, nil
}

// timerWarnings warns of the timers that a program without a function timer would inherit. drops says whether the
// active program has that function, with which it can set more.
func timerWarnings(ctx context.Context, client *pbftclient.Client, drops bool) []string {
	pending, known := pendingTimers(ctx, client)
	consequence := fmt.Sprintf(`the pending timers (now %d) will fail every minute; `+
		`to discard them, add "def timer(key): pass"`, pending)

	switch {
	case drops && !known:
		return []string{"warning: the new program drops the function timer, so any pending timers will fail"}
	case drops:
		return []string{"warning: the new program drops the function timer, so " + consequence}
	case pending > 0:
		return []string{"warning: the new program has no function timer, so " + consequence}
	}
	return nil
}

// countTimeout keeps a replica that is down from holding up a review for long.
const countTimeout = 3 * time.Second

// pendingTimers returns the number of timers that f+1 voters have, so that a liar cannot invent any.
func pendingTimers(ctx context.Context, client *pbftclient.Client) (pending uint64, known bool) {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	status, err := client.Status(ctx)
	if err != nil {
		return 0, false
	}

	var counts []uint64
	for _, r := range status.Replicas {
		if r.Votes && r.Claim != nil {
			counts = append(counts, r.Claim.GetTimers().GetPending())
		}
	}
	if len(counts) <= status.MaxFaulty {
		return 0, false
	}

	slices.Sort(counts)
	return counts[len(counts)-1-status.MaxFaulty], true
}

// sourceDifference returns a unified diff of the escaped sources. The library takes O(n log n) time for any input.
func sourceDifference(active, proposed string) string {
	text := diff.Diff("active", []byte(escapeSource(active)), "proposed", []byte(escapeSource(proposed)))
	_, unified, _ := strings.Cut(string(text), "\n") // The first line only repeats the two names.
	return unified
}

// full returns the whole source, followed by its difference from the active program if there is one.
func (s *shownProgram) full(width int) string {
	text := "  the source:\n" + numberedSource(string(s.Source), width)
	if s.Replaces != "" {
		text += s.changes(width)
	}
	return text
}

// changes returns the difference from the active program, or the whole source of a cluster's first program.
func (s *shownProgram) changes(width int) string {
	if s.Replaces == "" {
		return s.full(width)
	}
	if s.Difference == "" {
		return "  the source is that of the active program, apart from any line endings\n"
	}

	var b strings.Builder
	b.WriteString("  the difference from the active program:\n")
	for line := range strings.Lines(s.Difference) {
		writeFolded(&b, "    "+line[:1], "    »", line[1:], width)
	}
	return b.String()
}

// numberedSource returns an escaped source with the line numbers that the compiler's errors use.
func numberedSource(source string, width int) string {
	var b strings.Builder
	number := 0
	for line := range strings.Lines(escapeSource(source)) {
		number++
		writeFolded(&b, fmt.Sprintf("%7d | ", number), "        » ", line, width)
	}
	return b.String()
}

// writeFolded writes a line after a margin, and continues it after another margin if it is too long. If the terminal
// wrapped the line instead, the end of a padded comment could pose as the next line of code.
func writeFolded(b *strings.Builder, margin, continuation, line string, width int) {
	characters := []rune(strings.TrimSuffix(line, "\n"))
	if len(characters) == 0 {
		b.WriteString(strings.TrimRight(margin, " ") + "\n")
		return
	}

	for row := range slices.Chunk(characters, width-len(margin)) {
		b.WriteString(margin + string(row) + "\n")
		margin = continuation
	}
}

// escapeSource replaces everything but printable ASCII and line breaks with an escape such as ‹\u202e›. The brackets
// are not ASCII, so a source cannot imitate an escape. Every line of the result ends with a line feed.
//
// escape.Printable would not be enough. It keeps letters that look like Latin ones, are blank, or run from right to
// left, and any of those can make a string seem to be another.
func escapeSource(source string) string {
	var b strings.Builder
	for rest := strings.ReplaceAll(source, "\r\n", "\n"); rest != ""; {
		r, size := utf8.DecodeRuneInString(rest)
		if r == '\n' || (' ' <= r && r <= '~') {
			b.WriteRune(r)
		} else {
			b.WriteString("‹" + strings.Trim(strconv.QuoteToASCII(rest[:size]), `"`) + "›")
		}
		rest = rest[size:]

		// To the parser, a carriage return alone also ends a line, and with it a comment.
		if r == '\r' || (rest == "" && r != '\n') {
			b.WriteByte('\n')
		}
	}
	return b.String()
}

// width returns the number of columns that a row of standard output may have.
func (p *program) width() int {
	if f, ok := p.stdout.(*os.File); ok {
		if width, _, err := term.GetSize(int(f.Fd())); err == nil && width > 0 {
			return max(width, minWidth)
		}
	}
	return defaultWidth
}
