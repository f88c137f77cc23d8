package rules

import (
	"errors"

	"github.com/pbft-go/pbft/internal/protocol/rules/unicode15"
)

// A Text is the format of a result, or of a part of one. Its verbs are those of package fmt.
type Text string

// With returns the text with its arguments filled in. Unlike with fmt.Sprintf, the characters that %q escapes do not
// depend on the release of Go.
func (t Text) With(args ...any) string { return unicode15.Format(string(t), args) }

// Err returns an error whose message is the text with its arguments filled in.
func (t Text) Err(args ...any) error { return errors.New(t.With(args...)) }

// Refusal returns the result of a request that is refused for the given reason.
func Refusal(reason error) string { return refused.With(reason.Error()) }
