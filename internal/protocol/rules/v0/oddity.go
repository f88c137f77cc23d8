package v0

import (
	"unicode/utf8"

	"github.com/pbft-go/pbft/internal/protocol/rules/unicode15"
)

// oddity describes a character that is invisible or looks like another one. It returns ""
// for all others.
func oddity(r rune) string {
	switch {
	case r < ' ' && r != '\t' && r != '\r':
		return oddControl.with(r)
	case r < utf8.RuneSelf:
		return ""
	case r == utf8.RuneError:
		return oddReplacement.with()
	case r == '\u00a0':
		return oddNoBreakSpace.with()
	case unicode15.SpaceSeparators.Has(r):
		return oddSpace.with(r)
	case unicode15.FormatCharacters.Has(r):
		return oddInvisible.with(r)
	case unicode15.QuotationMarks.Has(r) || r == '„' || r == '‚':
		return oddQuote.with(r, r)
	case unicode15.Dashes.Has(r):
		return oddDash.with(r, r)
	case r >= '！' && r <= '～':
		return oddFullWidth.with(r, r, r-'！'+'!')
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
