package cli

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"golang.org/x/term"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/base/escape"
)

// IsTerminal reports whether w writes to a terminal.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// ForOutput prepares an untrusted result for writing to w. For a terminal it escapes the result as escape.Printable
// does, except for a final line break. Pipes and files get the exact bytes, because programs read them.
func ForOutput(w io.Writer, result []byte) []byte {
	if !IsTerminal(w) {
		return result
	}
	text, endsLine := strings.CutSuffix(string(result), "\n")
	text = escape.Printable(text)
	if endsLine {
		text += "\n"
	}
	return []byte(text)
}

// Notef writes a warning or remark to w as exactly one line, which begins with the program's name.
// The arguments may be untrusted.
func (n Names) Notef(w io.Writer, format string, args ...any) {
	fmt.Fprintf(w, "%s: %s\n", n.Short, escape.Printable(escape.Redact(fmt.Sprintf(format, args...))))
}

// errorLines returns the printable lines of an error. Our own errors use line breaks to separate causes and advice. The
// message of a gRPC status was chosen by the remote server, so its line breaks are escaped.
func errorLines(err error) []string {
	text := err.Error()
	messages := remoteMessages(err)
	// Replace the longest messages first. One message may contain another, and would no longer be found once that
	// part had been escaped.
	slices.SortFunc(messages, func(a, b string) int { return len(b) - len(a) })
	for _, message := range messages {
		text = strings.ReplaceAll(text, message, escape.Printable(message))
	}
	var lines []string
	for line := range strings.Lines(escape.Redact(text)) {
		lines = append(lines, escape.Printable(strings.TrimSuffix(line, "\n")))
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
