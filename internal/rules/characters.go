package rules

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// The functions in this file stand in for those of packages strings and strconv, whose
// results change when a release of Go moves to a new version of Unicode.

// A runeSet lists ranges of characters in ascending order. Each range is half-open, and is given by its two bounds.
type runeSet []rune

func (s runeSet) has(r rune) bool {
	after, _ := slices.BinarySearch(s, r+1)
	return after%2 == 1
}

func isSpace(r rune) bool { return whiteSpace.has(r) }

func trimSpace(s string) string { return strings.TrimFunc(s, isSpace) }

// toLower lower-cases only the letters whose lower-case form is in ASCII. Callers reject all other letters,
// regardless of case.
func toLower(s string) string {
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

// equalFold is like strings.EqualFold, for a word in lower-case ASCII. Case folding differs from toLower for two
// letters: it treats the long s as an s, and it does not treat the dotted I as an i.
func equalFold(s, word string) bool {
	return !strings.Contains(s, "\u0130") && toLower(strings.ReplaceAll(s, "\u017f", "s")) == word
}

// quote is strconv.Quote with the tables of Unicode 15.0.
func quote(s string) string {
	b := []byte{'"'}
	for len(s) > 0 {
		r, width := utf8.DecodeRuneInString(s)
		switch {
		case width == 1: // ASCII and invalid bytes need no table.
			quoted := strconv.QuoteToASCII(s[:1])
			b = append(b, quoted[1:len(quoted)-1]...)
		case printable.has(r):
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

// oddity describes a character that is invisible or looks like another one. It returns ""
// for all others.
func oddity(r rune) string {
	switch {
	case r < ' ' && r != '\t' && r != '\r':
		return oddControl.With(r)
	case r < utf8.RuneSelf:
		return ""
	case r == utf8.RuneError:
		return oddReplacement.With()
	case r == '\u00a0':
		return oddNoBreakSpace.With()
	case spaceSeparators.has(r):
		return oddSpace.With(r)
	case formatCharacters.has(r):
		return oddInvisible.With(r)
	case quotationMarks.has(r) || r == '„' || r == '‚':
		return oddQuote.With(r, r)
	case dashes.has(r):
		return oddDash.With(r, r)
	case r >= '！' && r <= '～':
		return oddFullWidth.With(r, r, r-'！'+'!')
	}
	return ""
}

// oddIn returns the result of oddity for the first such character in text, or "" if there is none.
func oddIn(text string) string {
	for _, r := range text {
		if odd := oddity(r); odd != "" {
			return odd
		}
	}
	return ""
}
