package rules

import (
	"errors"
	"fmt"
	"io"
	"slices"
)

// A Text is the format of a result, or of a part of one. Its verbs are those of package fmt.
type Text string

// With returns the text with its arguments filled in. Unlike with fmt.Sprintf, the characters that %q escapes do not
// depend on the release of Go.
func (t Text) With(args ...any) string {
	args = slices.Clone(args)
	for i, arg := range args {
		if s, ok := arg.(string); ok {
			args[i] = quotable(s)
		}
	}
	return fmt.Sprintf(string(t), args...)
}

// Err returns an error whose message is the text with its arguments filled in.
func (t Text) Err(args ...any) error { return errors.New(t.With(args...)) }

// Refusal returns the result of a request that is refused for the given reason.
func Refusal(reason error) string { return refused.With(reason.Error()) }

// quotable is a string that the verb %q formats with quote.
type quotable string

func (s quotable) Format(f fmt.State, verb rune) {
	text := string(s)
	if verb == 'q' {
		text = quote(text)
	}
	_, _ = io.WriteString(f, text) // fmt writes to memory
}
