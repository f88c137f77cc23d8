package cli

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/term"
	"google.golang.org/grpc/status"
)

// Printable returns untrusted text as one line that is safe to show on a terminal. Control
// characters, line breaks, bidirectional overrides, other invisible characters and invalid UTF-8
// are replaced by their Go escapes, such as \n, \x1b and \u202e. Everything else is unchanged,
// backslashes included, so applying Printable twice does no harm.
func Printable(s string) string {
	var b strings.Builder
	copied := 0
	for i := 0; i < len(s); {
		r, size := utf8.DecodeRuneInString(s[i:])
		invalid := r == utf8.RuneError && size == 1
		if invalid || !harmless(r) {
			quoted := strconv.Quote(s[i : i+size])
			b.WriteString(s[copied:i])
			b.WriteString(quoted[1 : len(quoted)-1])
			copied = i + size
		}
		i += size
	}
	if copied == 0 {
		return s
	}
	return b.String() + s[copied:]
}

// harmless reports whether r can neither move the cursor nor hide or reorder other text.
func harmless(r rune) bool {
	const nonJoiner, joiner = '\u200c', '\u200d' // Persian, Indic scripts and emoji are spelled with these.
	return strconv.IsGraphic(r) || r == nonJoiner || r == joiner
}

// IsTerminal reports whether w writes to a terminal.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// ForOutput prepares an untrusted result for writing to w. For a terminal it escapes the result as Printable
// does, except for a final line break. Pipes and files get the exact bytes, because programs read them.
func ForOutput(w io.Writer, result []byte) []byte {
	if !IsTerminal(w) {
		return result
	}
	text, endsLine := strings.CutSuffix(string(result), "\n")
	text = Printable(text)
	if endsLine {
		text += "\n"
	}
	return []byte(text)
}

// EscapingJSON returns a writer for whole lines of JSON. It escapes the dangerous characters that
// JSON allows in strings, such as C1 controls and bidirectional overrides. The values do not change.
func EscapingJSON(w io.Writer) io.Writer { return jsonEscaper{w} }

type jsonEscaper struct{ w io.Writer }

func (e jsonEscaper) Write(line []byte) (int, error) {
	out := make([]byte, 0, len(line))
	for _, r := range string(line) {
		if r < ' ' || harmless(r) { // In JSON, an unescaped ASCII control character can only be white space.
			out = utf8.AppendRune(out, r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			out = fmt.Appendf(out, `\u%04x`, unit)
		}
	}
	if _, err := e.w.Write(out); err != nil {
		return 0, err
	}
	return len(line), nil
}

// Notef writes a warning or remark to w as exactly one line, which begins with the program's name.
// The arguments may be untrusted.
func (n Names) Notef(w io.Writer, format string, args ...any) {
	fmt.Fprintf(w, "%s: %s\n", n.Short, Printable(fmt.Sprintf(format, args...)))
}

// errorLines returns the printable lines of an error. Our own errors use line breaks to separate
// causes and advice. The message of a gRPC status was chosen by the other side, so its line breaks
// are escaped.
func errorLines(err error) []string {
	text := err.Error()
	messages := remoteMessages(err)
	// Replace the longest messages first. One message may contain another, and would no longer be found once that
	// part had been escaped.
	slices.SortFunc(messages, func(a, b string) int { return len(b) - len(a) })
	for _, message := range messages {
		text = strings.ReplaceAll(text, message, Printable(message))
	}
	var lines []string
	for line := range strings.Lines(text) {
		lines = append(lines, Printable(strings.TrimSuffix(line, "\n")))
	}
	return lines
}

// remoteMessages returns the messages of all gRPC statuses that err wraps.
func remoteMessages(err error) (messages []string) {
	switch e := err.(type) { //nolint:errorlint // errors.As finds only the first one in the tree
	case interface{ GRPCStatus() *status.Status }:
		return []string{e.GRPCStatus().Message()}
	case interface{ Unwrap() error }:
		return remoteMessages(e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, inner := range e.Unwrap() {
			messages = append(messages, remoteMessages(inner)...)
		}
	}
	return messages
}
