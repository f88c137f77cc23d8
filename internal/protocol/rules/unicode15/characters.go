// Package unicode15 provides the string functions that the rules need, with the tables of Unicode 15.0. The functions
// of the standard library change their results whenever Go moves to a new version of Unicode, which would change
// results that are part of the replicated state.
//
// The package is frozen. Nobody needs to read it unless an old log fails to replay.
package unicode15

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// A Set lists ranges of characters in ascending order. Each range is half-open, and is given by its two bounds.
type Set []rune

// Has reports whether r is in the set.
func (s Set) Has(r rune) bool {
	after, _ := slices.BinarySearch(s, r+1)
	return after%2 == 1
}

// IsSpace is like unicode.IsSpace.
func IsSpace(r rune) bool { return whiteSpace.Has(r) }

// TrimSpace is like strings.TrimSpace.
func TrimSpace(s string) string { return strings.TrimFunc(s, IsSpace) }

// ToLower lower-cases only the letters whose lower-case form is in ASCII. Callers reject all other letters,
// regardless of case.
func ToLower(s string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r >= 'A' && r <= 'Z':
			return r - 'A' + 'a'
		case r == '\u0130': // capital I with a dot
			return 'i'
		case r == '\u212a': // Kelvin sign
			return 'k'
		}
		return r
	}, s)
}

// EqualFold is like strings.EqualFold, for a word in lower-case ASCII. Case folding differs from ToLower for two
// letters: it treats the long s as an s, and it does not treat the dotted I as an i.
func EqualFold(s, word string) bool {
	return !strings.Contains(s, "\u0130") && ToLower(strings.ReplaceAll(s, "\u017f", "s")) == word
}

// Quote is strconv.Quote with the tables of Unicode 15.0.
func Quote(s string) string {
	b := []byte{'"'}
	for len(s) > 0 {
		r, width := utf8.DecodeRuneInString(s)
		switch {
		case width == 1: // ASCII and invalid bytes need no table.
			quoted := strconv.QuoteToASCII(s[:1])
			b = append(b, quoted[1:len(quoted)-1]...)
		case printable.Has(r):
			b = append(b, s[:width]...)
		case r <= 0xffff:
			b = fmt.Appendf(b, `\u%04x`, r)
		default:
			b = fmt.Appendf(b, `\U%08x`, r)
		}
		s = s[width:]
	}
	return string(append(b, '"'))
}

// Format is like fmt.Sprintf, except that the verb %q formats strings with Quote.
func Format(format string, args []any) string {
	args = slices.Clone(args)
	for i, arg := range args {
		if s, ok := arg.(string); ok {
			args[i] = quotable(s)
		}
	}
	return fmt.Sprintf(format, args...)
}

// quotable is a string that the verb %q formats with Quote.
type quotable string

func (s quotable) Format(f fmt.State, verb rune) {
	text := string(s)
	if verb == 'q' {
		text = Quote(text)
	}
	_, _ = io.WriteString(f, text) // fmt writes to memory
}
